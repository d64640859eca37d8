#!/usr/bin/env python3
"""Stands in for restic, and for ssh, as the files in $PROXY_CONTROL direct. See Proxy in offsite.py."""
import os
import pathlib
import subprocess
import sys
import time

CONTROL = pathlib.Path(os.environ["PROXY_CONTROL"])


def take(name):
    """Returns the text of a control file to one caller, or None."""
    own = CONTROL / f"{name}.{os.getpid()}"
    try:
        (CONTROL / name).rename(own)
    except FileNotFoundError:
        return None
    return own.read_text()


def ssh():
    """Serves SFTP. With the file `drop`, the next session that gets so far ends or stalls after so many bytes."""
    server = subprocess.Popen("/usr/lib/openssh/sftp-server", stdout=subprocess.PIPE)
    n_sent = 0
    while data := server.stdout.read1(1 << 16):
        n_sent += len(data)
        try:
            is_due = n_sent > int((CONTROL / "drop").read_text().split()[0])
        except (FileNotFoundError, IndexError):
            is_due = False
        if is_due and (order := take("drop")):
            if "stall" in order:
                server.stdout.read()
            server.kill()
            return
        sys.stdout.buffer.write(data)
        sys.stdout.flush()


def restic(args):
    """Logs the command. One with an argument that ends in the text of the file `hold` waits while that exists."""
    with open(CONTROL / "log", "a", errors="replace") as log:
        print(*args, file=log)
    try:
        while any(arg.endswith((CONTROL / "hold").read_text()) for arg in args):
            (CONTROL / "held").touch()
            time.sleep(0.02)
    except FileNotFoundError:
        pass
    os.execv((CONTROL / "restic-path").read_text(), ["restic", *args])


if __name__ == "__main__":
    ssh() if sys.argv[0].endswith("ssh") else restic(sys.argv[1:])
