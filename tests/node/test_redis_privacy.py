"""A cluster with tokens refuses a Redis that would show its data to those who have none."""
import subprocess

import pytest

from clusters.kvredis import RedisCluster
from clusters.tokens import TokenCluster
from kvtest import soon


class Secured(TokenCluster, RedisCluster):
    """Its Redis listens on a socket too. The node uses `address`, if that is set."""
    address = None

    def store_url(self, i):
        return self.address or super().store_url(i)

    def restart_redis(self, *settings):
        self.redis[1].kill9()
        self.redis[1].start("--unixsocket", str(self.dir / "redis.sock"), "--unixsocketperm", "700", *settings)

    def use_socket(self):
        self.address = f"redis+unix://{self.dir}/redis.sock?db=2"

    def check_works(self):
        self.start()
        assert self.call("admin", "PUT", "/kv/key", b"secret").status // 100 == 2
        assert self.call("admin", "GET", "/kv/key").body == b"secret"
        assert self.stop() == [0]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(Secured, n=1, rf=1)


def without_password(cluster):
    cluster.redis[1].password = None
    cluster.restart_redis()


def test_a_redis_with_a_password_is_accepted(cluster):
    cluster.check_works()


def test_a_redis_without_a_password_is_refused_before_anything_is_stored(cluster):
    without_password(cluster)
    assert "admits anybody" in cluster.refused_start(1)
    assert cluster.redis[1].ask("DBSIZE") == 0


def test_a_user_of_its_own_is_not_enough(cluster):
    redis = cluster.redis[1]
    redis.ask("ACL", "SETUSER", "kvfs", "on", f">{redis.password}", "~kvfs:*", "+@all")
    redis.ask("ACL", "SETUSER", "default", "nopass")
    cluster.address = f"redis://kvfs@127.0.0.1:{redis.port}/0"
    assert "admits anybody" in cluster.refused_start(1)
    redis.ask("ACL", "SETUSER", "default", "off")
    cluster.check_works()


@pytest.mark.parametrize("name", ["other", "on"])
def test_any_user_without_a_password_is_refused(cluster, name):
    redis = cluster.redis[1]
    redis.ask("ACL", "SETUSER", "kvfs", "on", f">{redis.password}", "~kvfs:*", "+@all", "-@dangerous", "+info",
              "+config|get", "+acl|list")
    redis.ask("ACL", "SETUSER", name, "on", "nopass", "~*", "+@all")
    cluster.address = f"redis://kvfs@127.0.0.1:{redis.port}/0"
    assert f'admits anybody as the user "{name}"' in cluster.refused_start(1)
    redis.ask("ACL", "SETUSER", name, "off")
    cluster.check_works()


def test_a_user_that_is_opened_later_is_noticed(cluster):
    cluster.start()
    cluster.redis[1].ask("ACL", "SETUSER", "other", "on", "nopass", "~*", "+@all")
    soon(lambda: "admits anybody as the user" in cluster.http("GET", "/health").body.decode() + cluster.log(1), True)


def test_a_node_that_may_not_list_the_users_works(cluster):
    redis = cluster.redis[1]
    redis.ask("ACL", "SETUSER", "kvfs", "on", f">{redis.password}", "~kvfs:*", "+@all", "-acl")
    cluster.address = f"redis://kvfs@127.0.0.1:{redis.port}/0"
    cluster.check_works()


def test_a_socket_needs_no_password_if_it_is_the_only_way_in(cluster):
    without_password(cluster)
    cluster.use_socket()
    assert 'set "port 0"' in cluster.refused_start(1)
    cluster.redis[1].ask("CONFIG", "SET", "port", "0")
    cluster.dir.chmod(0o755)
    (cluster.dir / "redis.sock").chmod(0o777)
    if all(parent.stat().st_mode & 1 for parent in cluster.dir.parents):
        assert "every user can connect" in cluster.refused_start(1)
    (cluster.dir / "redis.sock").chmod(0o770)
    cluster.check_works()


def test_files_that_all_can_read_are_refused(cluster):
    path = cluster.redis[1].path
    if not all(parent.stat().st_mode & 1 for parent in cluster.dir.parents):
        pytest.skip("the directory for tests is private")
    subprocess.run(["chmod", "-R", "o+rX", path], check=True)
    cluster.dir.chmod(0o755)
    assert f"chmod 700 {path}" in cluster.refused_start(1)
    path.chmod(0o700)
    cluster.check_works()


def test_a_redis_that_comes_back_open_is_not_used(cluster):
    without_password(cluster)
    cluster.redis[1].ask("CONFIG", "SET", "port", "0")
    cluster.use_socket()
    cluster.start()
    cluster.restart_redis()
    soon(lambda: "also listens on TCP" in cluster.http("GET", "/health").body.decode() + cluster.log(1), True)
    assert cluster.call("admin", "PUT", "/kv/key", b"secret").status == 503
