"""Scripts whose processes are killed or paused."""

import hashlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from conftest import Cluster, Method, script_environment

import gossip_rs

Start = Callable[[str], "subprocess.Popen[bytes]"]

# The function and its child ignore signals, the child leaves the process group, and the function holds the GIL.
STUBBORN = """
import ctypes, os, signal, subprocess, gossip_rs

@gossip_rs.Job.create("job", items=["a"]).worker(lease=3)
def hang(item):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    child = subprocess.Popen(["sleep", "600"], start_new_session=True)
    with open("pids", "w") as file:
        print(os.getpid(), child.pid, os.getpgrp(), file=file)
    ctypes.PyDLL(None).sleep(600)

hang.run()
"""

HASH = """
import hashlib, os, time, gossip_rs

script = os.getpid()
job = gossip_rs.Job.create("hash", items=[f"item {number}" for number in range(3000)], results="out")

@job.worker(batch=8, processes=2, lease=5)
def digest(batch):
    with open("seen", "a") as file:
        print(script, file=file)
    time.sleep(0 if os.path.exists("hurry") else 0.2)
    return [hashlib.sha256(item.encode()).hexdigest() for item in batch]

digest.run()
"""


@pytest.fixture
def start() -> Iterator[Start]:
    started: list[subprocess.Popen[bytes]] = []

    def start_script(script: str) -> subprocess.Popen[bytes]:
        started.append(
            subprocess.Popen([sys.executable, "-c", script], env=script_environment(), start_new_session=True)
        )
        return started[-1]

    yield start_script
    for script in started:
        if script.poll() is None:
            os.killpg(script.pid, signal.SIGKILL)
            script.wait()


def until(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def numbers(name: str) -> list[int]:
    return [int(word) for word in Path(name).read_text().split()] if Path(name).exists() else []


def runs(pid: int) -> bool:
    try:
        return "State:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


@pytest.mark.parametrize("number", [signal.SIGSTOP, signal.SIGKILL])
def test_a_function_is_killed_before_another_worker_gets_its_item(start: Start, number: int, method: Method) -> None:
    script = start(STUBBORN.replace("lease=3", f"lease=3, start={method!r}"))
    until(lambda: numbers("pids"))
    # The group has the script and gossipctl.
    os.killpg(script.pid, number)
    job = gossip_rs.Job("job", results="out")
    job.worker()(lambda _: [pid for pid in numbers("pids") if runs(pid)]).run()
    assert job.results() == [[]]


def test_a_function_dies_with_its_proxy(start: Start) -> None:
    start(STUBBORN)
    until(lambda: numbers("pids"))
    pids = numbers("pids")
    os.kill(pids[2], signal.SIGKILL)
    until(lambda: not any(map(runs, pids)))


def test_results_are_exact_after_a_killed_worker_and_a_killed_leader(start: Start, three_nodes: Cluster) -> None:
    killed, survivor = start(HASH), start(HASH)
    until(lambda: min(numbers("seen").count(script.pid) for script in (killed, survivor)) > 3)
    os.killpg(killed.pid, signal.SIGKILL)
    three_nodes.kill_leader()
    Path("hurry").touch()
    assert survivor.wait(120) == 0
    expected = [hashlib.sha256(f"item {number}".encode()).hexdigest() for number in range(3000)]
    assert gossip_rs.Job("hash", results="out").results() == expected


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_no_process_is_left_when_only_the_script_gets_a_signal(start: Start, number: int) -> None:
    script = start("import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n" + HASH)
    until(lambda: numbers("seen"))
    script.send_signal(number)
    assert script.wait(60) != 0

    def is_in_session(pid: int) -> bool:
        try:
            return os.getsid(pid) == script.pid and runs(pid)
        except OSError:
            return False

    until(lambda: not any(is_in_session(int(name)) for name in os.listdir("/proc") if name.isdigit()))
    assert gossip_rs.Job("hash").failed() == []


def test_a_global_file_gets_every_line_once(start: Start) -> None:
    script = """
import gossip_rs
out = open("numbers", "a")
print(-1, file=out)
gossip_rs.Job.create("job", items=range(50)).worker(processes=2)(lambda item: print(item, file=out)).run()
"""
    assert start(script).wait(60) == 0
    assert sorted(numbers("numbers")) == list(range(-1, 50))
