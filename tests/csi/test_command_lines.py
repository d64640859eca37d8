"""test_command_lines.py - what the command lines of the driver's three programs have in common."""
import re
import subprocess

import pytest

from kvtest import BUILD


@pytest.mark.parametrize("program", ["kvfs-csi-plugin", "kvfs-csi-provisioner", "kvfs-csi-volumes"])
def test_help_version_and_usage_errors(program):
    for argument, code, pattern in [("-h", 0, f"usage: {program} .*--prefix PREFIX"), ("--vers", 0, rf"{program} \d"),
                                    ("--colour", 2, f"{program}: unknown option '--colour'"),
                                    ("--config", 2, f"{program}: --config needs a value"),
                                    ("--prefix=", 2, f"{program}: .*prefix"), ("stray", 2, f"{program}: .*'stray'")]:
        done = subprocess.run([BUILD / "csi" / program, argument], capture_output=True, text=True, timeout=60,
                              check=False)
        assert done.returncode == code and re.match(pattern, done.stderr if code else done.stdout, re.S), done
