"""test_proxied_nodes.py - mounts and nodes reach every node through nginx, however that frames its responses."""
import contextlib
import os
import shutil
import subprocess

import pytest

import kvtest

BEHIND = 10  # from a node's published port to the one that it listens on
SETTINGS = {
    "keep_alive": "",
    "closes_often": "keepalive_requests 3;",
    "chunked": "sub_filter_types *; sub_filter 'in no response' '';",  # a filter drops Content-Length
}


@contextlib.contextmanager
def nginx(cluster, settings):
    servers = "".join(f"""server {{ listen 127.0.0.1:{cluster.port(i)};
                                    location / {{ proxy_pass http://127.0.0.1:{cluster.port(i) + BEHIND}; }} }}"""
                      for i in cluster.nodes())
    config = cluster.dir / "nginx.conf"
    config.write_text(f"""
        daemon off; master_process off; user root; pid {cluster.dir}/nginx.pid;
        events {{}}
        http {{
            access_log off; client_max_body_size 0; proxy_http_version 1.1;
            proxy_buffering off; proxy_request_buffering off;
            {settings} {servers}
        }}""")
    with subprocess.Popen(["nginx", "-e", cluster.dir / "nginx.log", "-c", config]) as server:
        try:
            yield
        finally:
            server.terminate()


@pytest.mark.root
@pytest.mark.parametrize("framing", SETTINGS)
def test_files_of_any_size_pass_through_a_proxy(make_cluster, framing):
    kvtest.need_fuse()
    if not shutil.which("nginx"):
        kvtest.unavailable_on_host("nginx")
    cluster = make_cluster(start=False)
    files = {f"f{size}": os.urandom(size) for size in (*range(10), 5000, 100_000, 3 << 20)}
    with nginx(cluster, SETTINGS[framing]):
        for i in cluster.nodes():
            cluster.start(i, wait=False, extra=["--listen", f"127.0.0.1:{cluster.port(i) + BEHIND}"])
        cluster.wait("started")
        assert ("content-length" in cluster.http("GET", "/health").headers) == (framing != "chunked")
        with cluster.mount("writer") as writer, cluster.mount("reader") as reader:
            for name, data in files.items():
                (writer.path / name).write_bytes(data)
                assert (reader.path / name).read_bytes() == data
                assert cluster.http("GET", f"/kv/{name}").body == data
