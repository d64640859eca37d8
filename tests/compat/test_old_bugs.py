"""A regression test that depends on timing still finds its bug in the release that has it, under the load of CI."""
import os
import re
import subprocess
import sys

from cases import with_programs_of
from kvtest import ROOT


@with_programs_of(lambda release: release.name == "0.7.0")
def test_both_cases_find_the_stale_name_after_a_link(release):
    programs = {"KVFS": release.build() / "fs/kvfs", "KVNODE": release.build() / "node/kvnode"}
    output = subprocess.run([sys.executable, "-m", "pytest", "--tb=line", "-k", "stale_name_after_link", "tests/cases"],
                            cwd=ROOT, env={**os.environ, **programs, "PYTEST_ADDOPTS": ""}, stdout=subprocess.PIPE,
                            text=True, check=False).stdout
    assert len(re.findall(r"^/\S+ \S*WrongResult: .*: [1-9]\d* of 50$", output, re.M)) == 2, output
