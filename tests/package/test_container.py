"""test_container.py - builds the image from a clone of HEAD, and follows docs/operations/containers.md."""
import json

import pytest

from host.container_host import COMPOSE, ContainerHost
from kvtest import need_fuse, need_programs
from host.manual import shell_blocks

pytestmark = [pytest.mark.root, pytest.mark.soak]

AWS = "aws --endpoint-url http://127.0.0.1:9081 --region us-east-1"
AWAIT_NODE = "until docker exec kvfs kvfs-container health; do sleep 1; done"
CREDENTIALS = "docker exec kvfs kvfs-container credentials 2>/dev/null"


def steps(heading):
    return shell_blocks("operations/containers.md", heading)


@pytest.fixture(scope="module")
def engine(tmp_path_factory):
    need_fuse()
    need_programs("podman", "runc", COMPOSE, "mmdebstrap", "aws")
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


def test_one_node_logs_no_credentials_and_keeps_its_data(host):
    start, use = steps("One node")
    output = host.sh(start + use)
    assert "\nhello\n" in output and "No problems found." in output
    assert set(host.sh("docker top kvfs huser").split()[1:]) == {"10001"}
    assert host.sh("curl -s -w '%{http_code} ' -o /dev/null http://127.0.0.1:8081/kv/notes/today "
                   "-o /dev/null http://127.0.0.1:9081/notes/today") == "401 403"
    credentials = host.sh(CREDENTIALS)
    secrets, log = [line.split("=")[-1] for line in credentials.splitlines()], host.sh("docker logs kvfs 2>&1")
    assert [secret in log for secret in secrets] == [False, False] and "kvfs-container credentials" in log
    assert host.sh("docker stop kvfs >&2; docker wait kvfs") == "0"
    host.sh(f"docker rm kvfs\n{start}{AWAIT_NODE}; podman healthcheck run kvfs")
    assert host.sh(CREDENTIALS) == credentials
    assert host.sh(f"{credentials}\n{AWS} s3 cp s3://notes/today -") == "hello"


def test_credentials_come_from_the_environment_or_a_file(host):
    assert "8 to 128 printable" in host.sh("! docker run --rm -e KVFS_S3_SECRET_KEY=short localhost/kvfs 2>&1")
    token, secret = "t" * 32, "5" * 40
    host.sh(f"""echo {secret} >secret
        docker run -d --name kvfs -p 127.0.0.1:9081:9081 -v $PWD/secret:/secret -e KVFS_S3_SECRET_KEY_FILE=/secret \
            -e KVFS_S3_ACCESS_KEY=app -e KVFS_ADMIN_TOKEN={token} localhost/kvfs
        {AWAIT_NODE}
        AWS_ACCESS_KEY_ID=app AWS_SECRET_ACCESS_KEY={secret} {AWS} s3 mb s3://box
        docker exec kvfs curl -sf -H 'Authorization: Bearer {token}' http://127.0.0.1:8081/kv/box/""")
    log = host.sh("docker logs kvfs 2>&1")
    assert token not in log and secret not in log


def start_node(host, arguments):
    """Replaces the single node, and returns its credentials."""
    host.sh(f"docker rm --force --ignore kvfs; docker run -d --name kvfs -p 127.0.0.1:9081:9081 {arguments}")
    return host.sh(f"{AWAIT_NODE} >&2; {CREDENTIALS}")


def buckets(host, credentials):
    return host.sh(f"{credentials}\n{AWS} s3 ls").split()[2::3]


def test_another_user_and_port_work(host):
    credentials = start_node(host, "--user 1000:1000 -v kvfs:/var/lib/kvfs -e KVFS_BUCKETS=box localhost/kvfs "
                                   "--listen=0.0.0.0:7000")
    assert buckets(host, credentials) == ["box"]
    assert "localhost:7000" in host.sh("docker exec kvfs kvctl status")
    assert host.sh("docker exec kvfs stat -c %a /etc/kvfs/admin.token /var/lib/kvfs/data").split() == ["600", "700"]


def test_a_new_list_adds_buckets_and_hides_no_file(host):
    assert "'a/b' is not" in host.sh("! docker run --rm -e KVFS_BUCKETS=one,a/b localhost/kvfs 2>&1")
    credentials = start_node(host, "-v kvfs:/var/lib/kvfs -e KVFS_BUCKETS=one,two localhost/kvfs")
    host.sh(f"""{credentials}
        docker exec kvfs curl -sf -H "Authorization: Bearer $KVFS_ADMIN_TOKEN" -X PUT -d x localhost:8081/kv/file
        docker exec kvfs kvctl token revoke admin""")
    start_node(host, "-v kvfs:/var/lib/kvfs -e 'KVFS_BUCKETS=two three' localhost/kvfs")
    assert buckets(host, credentials) == ["one", "three", "two"]
    host.sh("""docker rm --force kvfs
               docker run -d --name kvfs -v kvfs:/var/lib/kvfs -e KVFS_BUCKETS=file localhost/kvfs
               until docker logs kvfs 2>&1 | grep 'would hide'; do sleep 1; done
               ! docker exec kvfs kvfs-container health""")


def test_a_new_configuration_revokes_no_stored_credentials(host):
    host.sh("install -d -o 10001 /srv/data")
    arguments = "-v /srv/data:/var/lib/kvfs/data -v /var/lib/kvfs/client -e KVFS_BUCKETS=box localhost/kvfs"
    credentials = start_node(host, arguments)
    token = host.sh("docker exec kvfs cat /var/lib/kvfs/client/mount.token")
    assert "AWS" not in start_node(host, arguments)
    assert buckets(host, credentials) == ["box"]
    host.sh(f"docker exec kvfs curl -sf -H 'Authorization: Bearer {token}' localhost:8081/kv/box/")


def test_the_single_node_grows(host):
    host.sh("".join(steps("One node") + steps("Grow the single node")))
    assert host.sh("""docker stop kvfs >&2
        docker exec node2 curl -sf -H "Authorization: Bearer $(docker exec node2 cat /etc/kvfs/admin.token)" \
            localhost:8081/kv/notes/today""") == "hello"


def test_a_node_that_could_not_join_is_refused(host):
    assert "needs the cluster's" in host.sh("! docker run --rm localhost/kvfs --join new:8081 2>&1")
    host.sh("docker network create pair")
    shared = "--network pair -v config:/var/lib/kvfs/config"
    start_node(host, f"{shared} localhost/kvfs")
    assert "kvctl node move node1=" in host.sh(f"""
        docker run -d --name new {shared} -e KVFS_ID=new localhost/kvfs --join new:8081
        until docker logs new 2>&1 | grep -q waiting-to-join; do sleep 1; done
        ! docker exec kvfs kvctl node add new=new:8081 2>&1""")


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


WRITER = """i=0
while sleep 0.01; do
    i=$((i + 1))
    mkdir -p /shared/kv && echo $i | dd of=/shared/kv/$i conv=fsync status=none && echo $i
done 2>/dev/null"""


@pytest.mark.parametrize("immutable", [True, False])
def test_the_manuals_app_follows_the_mount_and_never_writes_to_the_host(host, immutable):
    text = (host.clone / "packaging/container/compose.yaml").read_text()
    app = shell_blocks("operations/containers.md", "A shared mount", "yaml")[0].replace("IMAGE", "localhost/kvfs")
    app += f"    user: '0'\n    command: [sh, -c, {json.dumps(WRITER.replace('$', '$$'))}]\n"
    text = text.replace("services:\n", f"services:\n{app}")
    if not immutable:
        text = text.replace(", LINUX_IMMUTABLE", "")
    (host.clone / "packaging/container/app.yaml").write_text(text)
    host.sh("mkdir -p /srv/kvfs/kv; echo hidden >/srv/kvfs/kv/old")
    compose(host, "-f app.yaml up -d")
    app, mount = (compose(host, f"-f app.yaml ps -q {service}") for service in ("app", "mount"))
    assert host.sh("cat /srv/kvfs/kv.local-*/old; rm -r /srv/kvfs/kv.local-*") == "hidden"
    assert ("cannot make" not in host.sh(f"docker logs {mount} 2>&1")) == immutable
    assert "another container" in host.sh(
        "! docker run --rm --user 0 --device /dev/fuse --cap-add SYS_ADMIN "
        "--mount type=bind,src=/srv/kvfs,dst=/shared,bind-nonrecursive localhost/kvfs mount 2>&1")
    host.sh(f"docker exec {app} mkdir /shared/kv/first")
    for end in "kill", "stop":
        host.sh(f"docker {end} {mount}; docker wait {mount}; ! mkdir /srv/kvfs/kv/bare")
        host.sh(f"""docker start {mount}; until docker exec {mount} kvfs-container health; do sleep 1; done
                    docker exec {app} mkdir /shared/kv/{end}""")
    written = host.sh(f"docker stop {app} >&2; docker logs {app}").split()
    assert written and {"first", "kill", "stop", *written} <= set(host.sh("ls /srv/kvfs/kv").split())
    assert host.sh("ls /srv/kvfs") == "kv"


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
