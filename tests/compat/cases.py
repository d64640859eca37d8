"""Decorators that run a test for the rows of the table of releases, as its argument `release`."""
import pytest

from release import PREVIOUS, RELEASES


def with_data_of(condition, stores=None):
    """For tests of fixtures. stores(data set) gives the values of a second argument, `store`."""
    cases = []
    for release in filter(condition, RELEASES):
        marks = [pytest.mark.root] * release.data.needs_root
        if stores:
            cases += [pytest.param(release, store, marks=marks, id=f"{release.name}-{store}")
                      for store in stores(release.data)]
        else:
            cases.append(pytest.param(release, marks=marks, id=release.name))
    assert cases, "no release meets the condition"
    return pytest.mark.parametrize("release, store" if stores else "release", cases)


# For tests that build the release. Programs work beside only that one.
with_previous_release = with_data_of(lambda release: release is PREVIOUS)
