"""A compressed store opens whole. One that has never compressed still opens in the previous release."""
import subprocess

import pytest

import archive
import compressed
from cases import with_previous_release
from features.compression import MIB, saved, text, wait_compressed
from kvtest import wait_until
from mixed import Mixed

SIZE = 5 * MIB


@pytest.mark.parametrize("options", [[], ["--compress", "off"]], ids=["on", "off"])
def test_the_fixture_opens_whole(options):
    with compressed.fixture_cluster() as c:
        archive.restore(c, *compressed.NAME)
        assert any(b"ZSTD" in table.read_bytes() for table in c.data_dir(1).rglob("*.sst"))
        c.start(extra=options)
        c.check_stores_kept()
        for key, value in {**compressed.VALUES, **compressed.STILL_PLAIN}.items():
            assert c.http("GET", f"/kv/{key}").body == value, key
        wait_until(lambda: saved(c, 1) > (6.5 if options else 7.5) * MIB, 60, "the pack that was plain is compressed")


@with_previous_release
def test_an_upgraded_directory_can_go_back_until_it_compresses(make_cluster, release):
    c = make_cluster(Mixed, old_build=release.build(), n=1, rf=1)
    c.upgrade_node(1)
    assert c.http("PUT", "/kv/plain", text(SIZE)).status == 201
    assert c.stop() == [0]
    c.upgraded.clear()
    c.start()
    assert c.http("GET", "/kv/plain").body == text(SIZE)
    assert c.http("DELETE", "/kv/plain").status == 204
    c.stop()
    c.upgraded.add(1)
    c.start(extra=["--compress", "on"])
    assert c.http("PUT", "/kv/compressed", text(SIZE, 1)).status == 201
    wait_until(lambda: saved(c, 1) > 0.7 * SIZE, 60, "it compresses")
    c.stop()
    c.start(extra=["--compress", "off"])
    c.stop()
    c.upgraded.clear()
    refused = subprocess.run(c.command(1), capture_output=True, text=True, timeout=30, check=False)
    assert refused.returncode == 1 and "was written by a newer kvnode" in refused.stderr
    c.start_upgraded(1)
    c.check_stores_kept()
    assert c.http("GET", "/kv/compressed").body == text(SIZE, 1)


@with_previous_release
def test_old_nodes_and_mounts_get_plain_blocks(make_cluster, release):
    c = make_cluster(Mixed, old_build=release.build(), start=False)
    c.upgraded = {1, 2}
    c.start()
    assert c.http("PUT", "/kv/text", text(SIZE)).status == 201
    wait_compressed(c, SIZE, [1, 2])
    c.kill9(3)
    c.wipe(3)
    assert (c.old_mount().path / "text").read_bytes() == text(SIZE)
    c.start(3)
    assert c.replica(3, "text")[2] == text(SIZE)
