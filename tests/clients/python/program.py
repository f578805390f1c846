"""What every program here needs: the broker's address, a deadline, and a sentence when something is wrong."""

import os
import subprocess
import sys
import threading
import time


class Wrong(AssertionError):
    """What the broker did is not what it should have done."""


def expect(found, wanted, what):
    """Ends the program, or the check, where something is not as it should be."""
    if found != wanted:
        raise Wrong(f"{what}: expected {wanted!r}, got {found!r}")


def broker_uri():
    """The broker's address: the first argument, else AMQP_URI."""
    uri = sys.argv[1] if len(sys.argv) > 1 else os.environ.get("AMQP_URI")
    if not uri:
        sys.exit(f"usage: {sys.argv[0]} amqp://user:password@host:port/%2F")
    return uri


def must_end(within_seconds):
    """Ends the process after so long, whatever it waits for."""

    def end():
        print(f"{sys.argv[0]}: not done after {within_seconds} s", file=sys.stderr, flush=True)
        os._exit(1)

    timer = threading.Timer(within_seconds, end)
    timer.daemon = True
    timer.start()


def wait_until(condition, what, seconds=40):
    """Waits until another thread or process has made a condition true."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Wrong(f"waited {seconds} s in vain for {what}")
        time.sleep(0.02)


def midway():
    """Says that work is in flight, and waits for a line or the end of the input: the test may kill a broker now."""
    print("<midway>", flush=True)
    sys.stdin.readline()


def spawn(*arguments):
    """Starts another Python, which ends with this one, however this one ends."""
    command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-B", *arguments]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL)


def _say(kind, value, traceback):
    if issubclass(kind, Wrong):
        print(f"{sys.argv[0]}: {value}", file=sys.stderr)
    else:
        sys.__excepthook__(kind, value, traceback)
    sys.stderr.flush()


sys.excepthook = _say
