"""A compressed store opens whole, also in the previous release."""
import pytest

import archive
import compressed
from cases import with_data_of, with_previous_release
from dataset import single_node
from features.compression import MIB, saved, text, wait_compressed
from kvtest import wait_until
from mixed import Mixed

SIZE = 5 * MIB


@with_data_of(lambda release: compressed in release.extras)
@pytest.mark.parametrize("options", [[], ["--compress", "off"]], ids=["on", "off"])
def test_the_fixture_opens_whole(release, options):
    with single_node(compressed.PORT) as c:
        archive.restore(c, release.commit, compressed.STORE)
        assert (c.data_dir(1) / "compress").exists()
        assert any(b"ZSTD" in table.read_bytes() for table in c.data_dir(1).rglob("*.sst"))
        c.start(extra=options)
        c.check_stores_kept()
        for key, value in {**compressed.VALUES, **compressed.STILL_PLAIN}.items():
            assert c.http("GET", f"/kv/{key}").body == value, key
        wait_until(lambda: saved(c, 1) > (6.5 if options else 7.5) * MIB, 60, "the pack that was plain is compressed")


@with_previous_release
def test_both_versions_read_and_recover_each_others_blocks(make_cluster, release):
    c = make_cluster(Mixed, old_build=release.build(), start=False)
    c.upgraded = {1, 2}
    c.start()
    assert c.http("PUT", "/kv/text", text(SIZE)).status == 201
    wait_compressed(c, SIZE)
    c.kill9(3)
    c.wipe(3)
    assert (c.old_mount().path / "text").read_bytes() == text(SIZE)
    c.start(3)
    assert c.replica(3, "text")[2] == text(SIZE)
    assert c.stop() == [0] * c.n
    c.upgraded = {3}
    c.start()
    c.check_stores_kept()
    assert [c.replica(i, "text")[2] == text(SIZE) for i in c.nodes()] == [True] * c.n
