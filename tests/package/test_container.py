"""test_container.py - builds the image from a clone of HEAD, and follows docs/operations/containers.md."""
import shutil

import pytest

from container_host import ContainerHost
from kvtest import need_fuse, unavailable
from manual import shell_blocks

pytestmark = [pytest.mark.root, pytest.mark.soak]

AWS = "aws --endpoint-url http://127.0.0.1:9081 --region us-east-1"
AWAIT_NODE = "until docker exec kvfs kvfs-container health; do sleep 1; done"


def steps(heading):
    return shell_blocks("operations/containers.md", heading)


@pytest.fixture(scope="module")
def engine(tmp_path_factory):
    need_fuse()
    for program in "podman", "runc", "docker-compose", "mmdebstrap", "aws":
        if not shutil.which(program):
            unavailable(program)
    with ContainerHost(tmp_path_factory.mktemp("c")) as host:
        host.import_base()
        host.sh(*steps("Build the image"), timeout=2400)
        host.isolate()
        yield host


@pytest.fixture
def host(engine):
    yield engine
    print(engine.sh("podman ps -aq | xargs -rn1 podman logs --tail 15 2>&1"))
    engine.reset()


def test_one_node_prints_its_credentials_once_and_keeps_its_data(host):
    start, use = steps("One node")
    output = host.sh(start + use)
    assert "\nhello\n" in output and "No problems found." in output
    assert set(host.sh("docker top kvfs huser").split()[1:]) == {"10001"}
    assert host.sh("curl -s -w '%{http_code} ' -o /dev/null http://127.0.0.1:8081/kv/notes/today "
                   "-o /dev/null http://127.0.0.1:9081/notes/today") == "401 403"
    credentials = host.sh("docker logs kvfs | grep ^export")
    assert host.sh("docker stop kvfs >&2; docker wait kvfs") == "0"
    host.sh(f"docker rm kvfs\n{start}{AWAIT_NODE}; podman healthcheck run kvfs")
    assert "export" not in host.sh("docker logs kvfs 2>&1")
    assert host.sh(f"{credentials}\n{AWS} s3 cp s3://notes/today -") == "hello"


def test_credentials_come_from_the_environment_or_a_file(host):
    assert "40 hex digits" in host.sh("! docker run --rm -e KVFS_S3_SECRET_KEY=short localhost/kvfs 2>&1")
    token, secret = "t" * 32, "5" * 40
    host.sh(f"""echo {secret} >secret
        docker run -d --name kvfs -p 127.0.0.1:9081:9081 -v $PWD/secret:/secret -e KVFS_S3_SECRET_KEY_FILE=/secret \
            -e KVFS_S3_ACCESS_KEY=app -e KVFS_ADMIN_TOKEN={token} localhost/kvfs
        {AWAIT_NODE}
        AWS_ACCESS_KEY_ID=app AWS_SECRET_ACCESS_KEY={secret} {AWS} s3 mb s3://box
        docker exec kvfs curl -sf -H 'Authorization: Bearer {token}' http://127.0.0.1:8081/kv/box/""")
    log = host.sh("docker logs kvfs 2>&1")
    assert token not in log and secret not in log


def compose(host, arguments):
    return host.sh(f"cd packaging/container; docker compose --profile mount {arguments}")


def start_cluster(host, mount_options=""):
    credentials = [line for line in host.sh(*steps("Three nodes")).splitlines() if line.startswith("export")]
    assert len(credentials) == 2
    assert host.sh(f"export KVFS_MOUNT_OPTIONS={mount_options}\n" + steps("A shared mount")[0]).endswith("hello")
    return "\n".join(credentials)


def address(host, service):
    return compose(host, f"exec -T {service} hostname -I")


def test_replacing_every_node_and_killing_the_mount_loses_nothing(host):
    start_cluster(host)
    host.sh("docker run -d --name app --user 0 -v /srv/kvfs:/shared:rslave localhost/kvfs sleep infinity")
    for node in "node1", "node2", "node3":
        old = address(host, node)
        compose(host, f"rm --stop --force {node}")
        host.sh(f"docker exec app sh -c 'echo {node} >>/shared/kv/greeting'")
        compose(host, f"up -d {node}")
        assert address(host, node) != old
        compose(host, f"exec -T {node} sh -c 'until kvctl status; do sleep 1; done'")
    compose(host, "kill mount")
    compose(host, "up -d mount")
    compose(host, "exec -T mount sh -c 'until kvfs-container health; do sleep 1; done'")
    assert host.sh("docker exec app cat /shared/kv/greeting").split() == ["hello", "node1", "node2", "node3"]


def test_the_mount_has_no_admin_rights_and_asks_only_for_reserved_names(host):
    start_cluster(host)
    assert compose(host, "exec -T mount cat /etc/kvfs/cluster.json").count(".kvfs.invalid:8081") == 3
    assert compose(host, "exec -T mount ls /etc/kvfs/").split() == ["cluster.json", "mount.token"]
    assert compose(host, "exec -T mount sh -c 'kvctl token create mine; echo $?'") == "4"


def test_stopping_the_mount_flushes_write_behind_and_open_files(host):
    credentials = start_cluster(host, "writebehind")
    mount = compose(host, "ps -q mount")
    assert host.sh(f"""mkdir /srv/kvfs/kv/box; exec 3>/srv/kvfs/kv/box/open
                       for i in $(seq 300); do echo $i >/srv/kvfs/kv/box/$i; done
                       echo unclosed >&3
                       docker stop {mount} >&2; docker wait {mount}""") == "0"
    assert "fuse.kvfs" not in host.sh("grep /srv /proc/self/mounts")
    compose(host, "down")
    compose(host, "up -d")
    assert host.sh(f"{credentials}\n{AWS} s3 ls s3://box/ | grep -c ' [0-9]\\+$'") == "300"
    assert host.sh(f"{credentials}\n{AWS} s3 cp s3://box/open -") == "unclosed"
