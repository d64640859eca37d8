"""Files as people save them: whitespace and a byte order mark make no difference, and a refusal says why."""
import json
import os
import subprocess
import textwrap

import pytest

from clusters.s3 import SecuredS3
from kvctl import kvctl
from kvtest import KVNODE

BOM = "\ufeff"


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredS3, n=1, rf=1)


def with_token(cluster, text, code, encoding="utf-8"):
    path = cluster.dir / "saved.token"
    path.write_bytes(text.format(cluster.admin_token).encode(encoding))
    return kvctl(cluster, "--token-file", path, "token", "list", code=code).stderr.decode()


def test_whitespace_around_a_token_makes_no_difference(cluster):
    for form in "{}", "{} \n", "{}\n  \n", "\n\t{}\r", BOM + "{}\r\n", "{}\u00a0\n", BOM + "{0}\n" + BOM + "{0}\n":
        assert with_token(cluster, form, 0) == ""


def test_a_refused_token_file_names_the_cause_and_the_place(cluster):
    for form, cause in [(" \n", "it is empty"), ('"{}"', "line 1: column 1: quotes"), ("Bearer {}", "the word Bearer"),
                        ("{}\n\n # old\n", "line 3: column 2: comments"),
                        ("{0} {0}", "column 70: a token cannot contain a space"),
                        ("{};", "column 70: a token cannot contain ';'"), ("{}\u200b", "not ASCII"),
                        ("{:.20}", "has 20 characters"), ("token={}", "line 1: remove the name and the ="),
                        ("KVFS_TOKEN={}\n", "remove the name"), ("export KVFS_TOKEN='{}'", "remove the name"),
                        ("ADMIN={}", "remove the name"), ("token = {}", "remove the name"),
                        ("AWS_ACCESS_KEY_ID=KV0123456789ABCDEF01\n", "S3 credentials")]:
        said = with_token(cluster, form, 1)
        assert "saved.token: " in said and cause in said and cluster.admin_token[5:15] not in said, said
    assert "UTF-16" in with_token(cluster, "{}\n", 1, "utf-16")


def test_a_wrapped_token_is_called_so(cluster):
    token, digits = cluster.admin_token, cluster.admin_token.removeprefix("kvfs_")
    for text in (f"{token[:35]}\n{token[35:]}\n", f"{token[:60]}\r\n  {token[60:]}", f"{digits[:50]}\n{digits[50:]}",
                 "\n".join(textwrap.wrap(token, 20))):
        assert "saved.token: line 2: the token is wrapped" in with_token(cluster, "\n" + text, 1)
    for own in f"{digits[:32]}\n{digits[32:]}", digits[:43] + "=", "a=" + digits:
        assert with_token(cluster, "{}\n" + own, 0) == ""


def test_an_id_with_a_pasted_blank_is_pointed_out(cluster):
    node, = cluster.config["nodes"]
    path = cluster.dir / "pasted.json"
    path.write_text(json.dumps({**cluster.config, "nodes": [{**node, "id": node["id"] + " "}]}))
    said = kvctl(None, "--config", path, "token", "list", code=1).stderr
    assert b'node-1 only there, "node-1 " (with whitespace) only in pasted.json' in said
    done = subprocess.run([KVNODE, "--config", path, "--id", node["id"], "--data", cluster.dir / "unused"],
                          capture_output=True, timeout=60, check=False)
    assert done.returncode != 0 and b'"node-1 " differs from --id "node-1" by whitespace' in done.stderr


def test_a_node_and_kvctl_read_all_their_files_as_windows_saves_them(cluster):
    cluster.stop(1)
    for path in [path for name in ("cluster.json", "*.token", "node*.pem", "node*.key")
                 for path in cluster.dir.glob(name)]:
        path.write_bytes((BOM + path.read_text().replace("\n", "\r\n")).encode())
    cluster.start(1)
    (cluster.dir / "ca.pem").write_text(BOM + (cluster.dir / "ca.pem").read_text())
    kvctl(cluster, "token", "create", "new")


def test_s3_credentials_from_a_file_with_crlf(cluster):
    def create(key, secret, code):
        env = {**os.environ, "AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
        return kvctl(cluster, "token", "create", "app", "--s3", "--from-env", env=env, code=code).stderr

    assert b"has 7 bytes" in create("app", "a" * 7 + "\r", 2)
    assert b"has another character" in create("a b", "a" * 40, 2)
    create("app\r", "a" * 40 + " \r", 0)
    cluster.s3(("app", "a" * 40)).store("box")


@pytest.mark.parametrize("node, cause", [
    ('"weight": "1"', 'nodes[0]: weight: needs a number, found a string: "1"'),
    ("'zone': 'a'", "line 2, column 1: JSON needs straight double quotes"),
    ("“zone”: “a”", "line 2, column 1: JSON needs straight double quotes"),
    ('\u00a0"zone": "a"', "line 2, column 1: JSON does not allow a no-break space")])
def test_a_refused_configuration_names_the_cause_and_the_place(tmp_path, node, cause):
    path = tmp_path / "cluster.json"
    path.write_text(f'{{"nodes": [{{"id": "n1", "addr": "localhost:1",\n{node}}}], "replication_factor": 1}}')
    assert f"{path}: {cause}" in kvctl(None, "--config", path, "status", code=1).stderr.decode()


def test_an_empty_configuration_is_called_so(tmp_path):
    (tmp_path / "cluster.json").write_text(BOM + "\n")
    assert b"the file is empty" in kvctl(None, "--config", tmp_path / "cluster.json", "status", code=1).stderr


@pytest.mark.parametrize("zone", ["Rack-A", "rack-a "])
def test_no_new_cluster_has_zones_that_only_look_alike(tmp_path, zone):
    said = kvctl(None, "init", tmp_path / "c", "a=localhost:1,zone=rack-a", f"b=localhost:2,zone={zone}", code=2).stderr
    assert b"differ only by case or spaces" in said and not (tmp_path / "c/cluster.json").exists()
    nodes = [{"id": "a", "addr": "localhost:1", "zone": "rack-a"}, {"id": "b", "addr": "localhost:2", "zone": zone}]
    (tmp_path / "cluster.json").write_text(json.dumps({"nodes": nodes, "replication_factor": 2}))
    done = subprocess.run([KVNODE, "--config", tmp_path / "cluster.json", "--id", "a", "--data", tmp_path / "data"],
                          capture_output=True, timeout=60, check=False)
    assert done.returncode != 0 and b"differ only by case or spaces" in done.stderr


def test_no_ring_change_makes_zones_that_only_look_alike(make_cluster):
    cluster = make_cluster()
    first, second = (node["id"] for node in cluster.config["nodes"][:2])
    said = kvctl(cluster, "node", "set", f"{first},zone=a", f"{second},zone=A", "--yes", code=1).stderr
    assert b"differ only by case or spaces" in said
