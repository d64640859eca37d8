"""test_link_lookups.py - a hard link that was listed or looked up costs one read, and is as fresh as before."""
import os

import pytest

from host.users import failure
from kvtest import requests_sent, soon, wait_feed, with_steady_feed

N_LINKS = 20
MESSAGES_OF_A_READ = 2


@pytest.fixture
def links(cluster, make_mount):
    """Returns a directory of aliases on two mounts. The second has listed it, and has looked up no name."""
    other, mount = make_mount(), make_mount()
    for name in "files", "links", "homes":
        (other.path / name).mkdir()
    for i in range(N_LINKS):
        (other.path / f"files/{i}").write_text(f"file {i}")
        for name in "homes", "links":
            os.link(other.path / f"files/{i}", other.path / f"{name}/{i}")
    wait_feed(mount.path, cluster.n)
    assert len(os.listdir(mount.path / "links")) == N_LINKS
    return other.path / "links", mount.path / "links"


def test_a_lookup_after_a_listing_reads_only_the_home(cluster, links):
    def cost():
        names = os.listdir(here)
        before = requests_sent(here.parent)
        assert [(here / name).stat().st_nlink for name in names] == [3] * N_LINKS
        return (requests_sent(here.parent) - before) / N_LINKS

    _, here = links
    soon(lambda: with_steady_feed(here.parent, cluster.n, cost) < 1.5 * MESSAGES_OF_A_READ, True)


def test_a_first_listing_reads_each_home_once(cluster, links, make_mount):
    def cost():
        fresh = make_mount().path
        wait_feed(fresh, cluster.n)
        before = requests_sent(fresh)
        assert len(os.listdir(fresh / "links")) == N_LINKS
        return (requests_sent(fresh) - before) / N_LINKS

    soon(lambda: cost() < 2 * MESSAGES_OF_A_READ, True)  # a check of the third replica may follow each read


def test_changes_of_the_name_and_of_the_file_show_at_once(links):
    there, here = links
    (there / "0").unlink()
    assert failure(os.stat, here / "0") == "ENOENT"

    (there / "new").write_text("another file")
    (there / "new").rename(there / "1")
    assert (here / "1").read_text() == "another file"

    (there / "2").rename(there / "3")
    assert (here / "3").read_text() == "file 2"
    assert failure(os.stat, here / "2") == "ENOENT"

    (there / "4").unlink()
    (there / "4").mkdir()
    assert (here / "4").is_dir()

    (there.parent / "homes/5").unlink()
    assert ((here / "5").stat().st_nlink, (here / "5").read_text()) == (2, "file 5")


def test_a_directory_hides_a_link(cluster, links):
    _, here = links
    for key in "links/1/below", "links/1.sorts-between":
        assert cluster.http("PUT", f"/kv/{key}", b"").status == 201
    soon((here / "1").is_dir, True)
    for _ in range(3):
        os.listdir(here)
        assert (here / "1").is_dir()
