"""offsite_fixtures.py - one node and an empty repository, for the tests of `kvctl offsite`."""
import shutil

import pytest

import kvtest
from features.offsite import Repository


@pytest.fixture(name="cluster")
def one_node(make_cluster):
    kvtest.need_fuse()
    return make_cluster(n=1, rf=1)


@pytest.fixture(name="template", scope="module")
def empty_repository(tmp_path_factory):
    return Repository(tmp_path_factory.mktemp("template")).create()


@pytest.fixture(name="repository")
def own_repository(template, tmp_path):
    made = Repository(tmp_path, password_file=template.password_file)
    shutil.copytree(template.path, made.path)
    yield made
    assert list(made.scratch.glob("kvfs-*")) == []
