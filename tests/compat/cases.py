"""Decorators that run a test for the rows of the table of releases, as its argument `release`."""
import pytest

from release import LATEST, RELEASES


def parametrize(condition, stores, needs_build):
    cases = []
    for release in filter(condition, RELEASES):
        marks = [pytest.mark.root] * release.data.needs_root
        marks += [pytest.mark.soak] * (needs_build and release is not LATEST)
        if stores:
            cases += [pytest.param(release, store, marks=marks, id=f"{release.name}-{store}")
                      for store in stores(release.data)]
        else:
            cases.append(pytest.param(release, marks=marks, id=release.name))
    assert cases, "no release meets the condition"
    return pytest.mark.parametrize("release, store" if stores else "release", cases)


def with_data_of(condition, stores=None):
    """For tests of fixtures. stores(data set) gives the values of a second argument, `store`."""
    return parametrize(condition, stores, needs_build=False)


def with_programs_of(condition, stores=None):
    """The same for tests that build the release. Any but the latest is marked for the soak."""
    return parametrize(condition, stores, needs_build=True)
