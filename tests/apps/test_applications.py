"""test_applications.py - real applications survive outages, signals, and full quotas and disks.

Cases are named MODE-EVENT-APPLICATION. The selected applications of one mode and event run side by side:

    pytest tests/apps -m "not soak"                  # the slice that CI runs
    pytest tests/apps -k "default-full_quota and shell"
    APPS_OUTAGE_SECONDS=900 pytest tests/apps -k hard-frozen_long"""
import contextlib
import dataclasses
import errno
import functools
import importlib.util
import os
import pathlib
import re
import shutil
import tempfile

import pytest

import contract
import kvtest
from application import record
from busy import BusySqliteWal, Pgbench, Volume
from embedded import IdleLmdb, IdleSqliteWal, Lmdb, MappedLmdb, Sqlite, SqliteWal
from events import EVENTS, reloads
from file_users import Ext4, Git, Service, ShellJob, ShellLocked, ShellLog, ShellOverwrite, ShellReplace
from scenario import Scenario
from servers import MariaDb, Nginx, Postgres, Redis
from testbed import Testbed

pytestmark = pytest.mark.root

APPLICATIONS = (Postgres, MariaDb, Redis, Nginx, Sqlite, SqliteWal, IdleSqliteWal, Lmdb, MappedLmdb, IdleLmdb, Ext4,
                Git, Service, ShellJob, ShellOverwrite, ShellReplace, ShellLog, ShellLocked)
CI_SLICE = ("default-frozen_long", "default-signals", "recommended-dropped_long", "recommended-full_quota",
            "behind-full_disks")
SCENARIOS = [f"{mode}-{event}" for mode in contract.MODES for event in EVENTS]
NO_SPACE_ERRORS = {"EDQUOT", "ENOSPC"}
ORDINARY_ERRORS = {"ENOENT", "EEXIST", "ENOTEMPTY", "ENODATA", "EAGAIN"}  # answers that a healthy disk gives too
# No program may see these: EINTR ends the calls of a killed server, and ESTALE makes the kernel look a name up again.
KERNEL_ERRORS = {"EINTR", "ESTALE"}
CALLS_BY_DESCRIPTOR = {"read", "write", "flush", "fsync", "release", "fallocate", "lseek", "copy", "readdir", "lock"}
FAILED_CALL = re.compile(r" failed (error=.*)")
# Servers also fail in background work, of which their clients hear nothing.
LOGGED_ERROR = re.compile(r"^.*(?:PANIC|Interrupted system call|Input/output error|Host is down|Stale file).*", re.M)


def is_installed(need):
    if need.startswith("python3-"):
        return importlib.util.find_spec(need.removeprefix("python3-"))
    return os.path.exists(need) if need.startswith("/") else shutil.which(need)


def missing_for(application):
    return [need for need in application.needs if not is_installed(need)]


def need(application):
    if missing := missing_for(application):
        kvtest.unavailable(f"{', '.join(missing)}, for {application.name}")


def installed(applications):
    """Leaves out the applications that are missing, unless this run allows no skips."""
    for application in applications:
        with contextlib.suppress(kvtest.Skip):
            need(application)
            yield application


def tail(text):
    return "\n".join(line[:300] for line in text.splitlines()[-15:])


@pytest.fixture(scope="module")
def template_of():
    @functools.cache
    def prepare(application):
        template = pathlib.Path(directory, application.name)
        template.mkdir()
        application.prepare(template)
        return template

    with tempfile.TemporaryDirectory(prefix="kvtest-") as directory:
        os.chmod(directory, 0o755)
        yield prepare


@pytest.fixture(scope="module",
                params=[pytest.param(name, marks=() if name in CI_SLICE else pytest.mark.soak) for name in SCENARIOS])
def scenario(request, template_of):
    """A scenario that has run to its end."""
    kvtest.need_fuse()
    mode, event = request.param.split("-")
    cases = [item.callspec.params for item in request.session.items if hasattr(item, "callspec")]
    selected = [case["application"] for case in cases
                if case.get("scenario") == request.param and "application" in case]
    with Testbed() as cluster, contextlib.closing(Scenario(cluster, mode, EVENTS[event])) as finished:
        finished.run({kind: template_of(kind) for kind in selected or APPLICATIONS if not missing_for(kind)})
        yield finished


def is_excused(scenario, application, n):
    """A loss needs a reason that the contract allows here, and the mount must have logged it for that file."""
    if not application.syncs and contract.may_lose_unsynced(scenario.mode, scenario.event.kind):
        return n in scenario.unflushed_in_crash[scenario.workers[type(application)]]
    return any(contract.is_logged(reason, scenario.key_of(application.path_of(n)), scenario.mount.log())
               for reason in contract.allowed_discards(application, scenario.event.kind))


@pytest.mark.parametrize("application", APPLICATIONS, ids=lambda application: application.name)
def test_survives(scenario, application):
    need(application)
    worker = scenario.workers[application]
    done, errors, wrong = map(worker.reported, ("done", "error", "wrong"))
    output = worker.log_path.read_text(errors="replace")
    errors += LOGGED_ERROR.findall(output)
    print(f"{len(done)} records were done, with {len(errors)} errors", *errors[:5], sep="\n")
    print(tail(output))
    print(tail("\n".join(line for line in scenario.mount.log().splitlines() if f"/{application.name}/" in line)))

    assert not scenario.stuck.get(worker), f"it did not {scenario.stuck[worker]}"
    assert not wrong, wrong[0]
    assert worker.reported("stored"), f"its check died with {worker.process.exitcode}"
    stored = set(worker.reported("stored")[0])
    lost = [n for n in done if record(n) not in stored and not is_excused(scenario, worker.application, n)]
    assert not lost, f"{len(lost)} of {len(done)} records that it reported as done are lost"
    if not scenario.may_see_errors(worker):
        assert not errors, f"it saw {len(errors)} errors"


def test_mount_ends_with_everything_stored(scenario):
    print(tail(scenario.mount.log()))
    assert scenario.barrier_error is None or contract.may_lose_unsynced(scenario.mode, scenario.event.kind)
    assert scenario.exit_code == 0


def test_a_lack_of_space_has_its_own_errors(scenario):
    """It asks the mount, since applications translate errors: SQLite calls EDQUOT an I/O error."""
    errors = {error for _, error in scenario.call_errors} - ORDINARY_ERRORS
    if scenario.event.kind is contract.Kind.NO_SPACE:
        others = {pair for pair in scenario.call_errors if pair[1] in errors - NO_SPACE_ERRORS - KERNEL_ERRORS}
        others |= {(call, "ESTALE") for call in CALLS_BY_DESCRIPTOR} & set(scenario.call_errors)
        assert not others, f"{others}: {FAILED_CALL.findall(scenario.mount.log())[:3]}"
        for worker in scenario.workers.values():
            seen = worker.report_path.read_text() + worker.log_path.read_text(errors="replace")
            for error in KERNEL_ERRORS:
                assert os.strerror(getattr(errno, error)) not in seen, worker.application.name
    else:
        assert not errors & NO_SPACE_ERRORS, scenario.call_errors


def test_the_recommended_mode_is_that_of_the_manual():
    row = f"(#services-and-databases) | `allow_other,{','.join(contract.MODES['recommended'])}` |"
    assert row in (kvtest.ROOT / "docs/guide/mount-options.md").read_text()


@pytest.mark.soak
def test_busy_databases_go_through_100_reloads(template_of):
    kvtest.need_fuse()
    busy = list(installed([BusySqliteWal, Volume, Pgbench]))
    event = dataclasses.replace(EVENTS["worker_reloads"], happen=functools.partial(reloads, times=100))
    with Testbed() as cluster, contextlib.closing(Scenario(cluster, "recommended", event)) as finished:
        finished.run({kind: template_of(kind) for kind in busy})
        for kind in BusySqliteWal, Volume, Pgbench:
            test_survives(finished, kind)
