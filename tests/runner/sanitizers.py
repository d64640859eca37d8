"""sanitizers.py - collects the reports of ASan, UBSan and TSan from all processes of a test.

Exit codes do not show them: tests kill their nodes, and a cluster works without one. So each process writes its
reports to a file, in a directory that belongs to the test."""
import pathlib
import re
import shutil
import tempfile

SUPPRESSIONS = pathlib.Path(__file__).with_name("tsan.supp")
OPTIONS = {
    "ASAN_OPTIONS": "abort_on_error=1:detect_leaks=1:quarantine_size_mb=32",
    "UBSAN_OPTIONS": "print_stacktrace=1",  # the program goes on, so that one finding does not hide the next
    # The deadlock detector aborts a thread that holds more than 64 locks, as a node does that takes all its key locks.
    "TSAN_OPTIONS": f"detect_deadlocks=0:exitcode=0:suppressions='{SUPPRESSIONS}'",
}
SUMMARY = re.compile(r"^SUMMARY: (.*)", re.M)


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
        return texts


def summaries(report):
    """Returns a line for each finding. A process that was killed while it wrote its report has left no summary."""
    beginning = " ".join(report.replace("=", " ").split())[:200]
    return SUMMARY.findall(report) or [f"an unfinished sanitizer report: {beginning}"]
