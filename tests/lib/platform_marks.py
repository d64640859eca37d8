"""platform_marks.py - marks one assertion that fails on some platforms, because of a limit that the manual states."""
import contextlib
import re

import platforms

CONTAINER, AS_USER = ("container",), ("user",)
BLIND = *CONTAINER, *AS_USER  # kvfs cannot inspect its callers


@contextlib.contextmanager
def fails_on(names, failure, reason):
    """On these platforms the block must raise an exception whose "TYPE: MESSAGE" matches the pattern `failure`.

    That is reported as a skip, and the test goes on. Any other exception fails the test, and so does a pass."""
    if platforms.NAME not in names:
        yield
        return
    try:
        yield
    except Exception as error:
        if not re.search(failure, f"{type(error).__name__}: {error}"):
            raise
        print(f"# skipped: one assertion, on the platform {platforms.NAME}: {reason}", flush=True)
    else:
        raise AssertionError(f"passed on the platform {platforms.NAME}, although its mark says: {reason}")
