"""sanitizers.py - collects the reports of ASan, UBSan and TSan from all processes of a test.

Exit codes do not show them: tests kill their nodes, and a cluster works without one. So each process writes its
reports to a file, in a directory that belongs to the test."""
import pathlib
import re
import shutil
import subprocess
import tempfile

SYMBOLIZER = "llvm-symbolizer-22"
SUPPRESSIONS = pathlib.Path(__file__).with_name("tsan.supp")
# TSan replaces %b with the program's name. kvnode.tsan turns symbols off, because TSan looks them up before it
# suppresses a report about RocksDB, and the node would stall for a second or more while llvm-symbolizer starts.
PROGRAM_OPTIONS = pathlib.Path(__file__).with_name("%b.tsan")
OPTIONS = {
    "ASAN_OPTIONS": "abort_on_error=1:detect_leaks=1:quarantine_size_mb=32",
    "UBSAN_OPTIONS": "print_stacktrace=1",
    # The deadlock detector aborts a thread that holds more than 64 locks, as a node does that takes all its key locks.
    "TSAN_OPTIONS": f"detect_deadlocks=0:exitcode=0:suppressions='{SUPPRESSIONS}':"
                    f"include_if_exists='{PROGRAM_OPTIONS}'",
}
SUMMARY = re.compile(r"^SUMMARY: (.*)", re.M)
# LeakSanitizer first tries ptrace in a child. If it cannot wait, as when SIGCHLD is ignored, it warns and goes on.
FAILED_PROBE = re.compile(r"==\d+==WARNING: ptrace appears to be blocked .*\n==\d+==Child exited with signal \d+\.\n")
BARE_ADDRESS = re.compile(r"^( +#\d+|SUMMARY: ThreadSanitizer: [^(\n]*) \((/.*)\+(0x[0-9a-f]+)\).*", re.M)


class Reports:
    def __init__(self):
        # Tests also start programs as other users, who may reach neither the checkout nor TMPDIR.
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="kvtest-reports-", dir="/tmp"))
        self.directory.chmod(0o1777)

    def variables(self):
        return {name: f"{options}:log_path={self.directory}/report" for name, options in OPTIONS.items()}

    def take(self):
        """Returns the text of each report, and removes the directory."""
        texts = [path.read_text(errors="replace") for path in sorted(self.directory.iterdir())]
        shutil.rmtree(self.directory)
        return [symbolized(text) for text in texts if not FAILED_PROBE.fullmatch(text)]


def symbolized(report):
    """Adds the function and source line to each frame and summary that has only a program and an offset."""
    queries = "".join(f'"{program}" {offset}\n' for _, program, offset in BARE_ADDRESS.findall(report))
    if not queries or not shutil.which(SYMBOLIZER):
        return report
    found = subprocess.run([SYMBOLIZER, "--pretty-print"], input=queries, capture_output=True, errors="replace",
                           check=False)
    places = (place.replace("\n", "") for place in found.stdout.split("\n\n"))
    return BARE_ADDRESS.sub(lambda line: f"{line[1]} {next(places, '??')} ({line[2]}+{line[3]})", report)


def summaries(report):
    """Returns a line for each finding. A process that was killed while it wrote its report has left no summary."""
    beginning = " ".join(report.replace("=", " ").split())[:200]
    return SUMMARY.findall(report) or [f"an unfinished sanitizer report: {beginning}"]
