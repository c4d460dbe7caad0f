"""Runs programs in the foreground and in the background, and reads what they have used."""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

from testing.harness.waiting import DEADLINE_SECONDS

# The log files of the processes that were started, for the report of a failed test. Only the keys are used.
logs = {}
# The process groups of the programs that `succeeds` is waiting for, in any thread.
_groups = set()


def run(command, fails=False, input="", timeout=DEADLINE_SECONDS, successes=(0,), **options):
    """Runs a program to its end and returns the `CompletedProcess`, with its output as text.

    The program must succeed, or fail if `fails` is true. With `fails=None` either is accepted. `successes` are
    the exit codes that count as success.
    """
    done = subprocess.run(
        command, input=input, capture_output=True, text=True, errors="replace", timeout=timeout, **options
    )
    if fails is not None and fails != (done.returncode not in successes):
        words = " ".join(map(str, command))
        raise AssertionError(f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


def succeeds(command, timeout, **options):
    """Runs a program without capturing its output. A timeout or an interrupt also ends all that it has started."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, process_group=0, **options) as process:
        _groups.add(process.pid)
        try:
            return process.wait(timeout) == 0
        finally:
            _groups.remove(process.pid)
            if process.returncode is None:
                _interrupt(process.pid)


def end_all_on_interrupt():
    """Lets a signal that ends this process also reach the programs that other threads are waiting for."""

    def interrupt(number, frame):
        for group in list(_groups):
            _interrupt(group)
        os._exit(128 + number)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupt)


def _interrupt(group):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGINT)  # Only after this signal does pytest stop what its fixtures have started.


@contextlib.contextmanager
def background(command, log, **options):
    """Runs a program with its output in the file `log`, yields its `Popen`, and ends it afterwards."""
    with open_log(log) as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(DEADLINE_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def open_log(path):
    path = Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    logs[path] = None
    return path.open("ab", buffering=0)


def cpu_seconds(pid):
    """The user and system time of a process, including that of its ended threads."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mib(pid, field):
    """The resident memory of a process: the current one for the field VmRSS, and its peak for VmHWM."""
    return int(re.search(rf"^{field}:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text(), re.M)[1]) / 1024
