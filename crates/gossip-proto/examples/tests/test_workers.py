"""Runs the example workers against real nodes. `tools/examples run` builds them and starts this."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

PROGRAMS = Path(os.environ["GOSSIP_BIN_DIR"])
BUILT = Path(os.environ["EXAMPLES_DIR"])
WORKERS = {"go": [str(BUILT / "go/worker")], "python": [sys.executable, str(BUILT / "python/worker.py")]}
KEYS = [f"{number:03}" for number in range(200)]
TIMEOUT = 120


def gossipctl(line: str, check: bool = True) -> str:
    command = [str(PROGRAMS / "gossipctl"), *line.split()]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=check).stdout


def until(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not holds():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


def leader() -> str:
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        for node in json.loads(gossipctl("status --json", check=False))["nodes"]:
            if node.get("role") == "leader":
                return str(node["node"])
    raise TimeoutError("no leader")


def keys(worker: str) -> list[str]:
    return [line.split()[0] for line in Path(f"{worker}.out").read_text().splitlines()]


class Processes(dict[str, subprocess.Popen[bytes]]):
    def start(self, name: str, command: list[str]) -> None:
        with open(f"{name}.out", "w") as out, open(f"{name}.err", "w") as err:
            self[name] = subprocess.Popen(command, stdout=out, stderr=err)

    def finish(self, name: str, code: int = 0) -> str:
        actual = self[name].wait(TIMEOUT)
        errors = Path(f"{name}.err").read_text()
        assert actual == code, errors
        return errors


@pytest.fixture
def processes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tls: bool) -> Iterator[Processes]:
    """Starts three nodes."""
    monkeypatch.chdir(tmp_path)
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    addresses = {f"n{n}": f"127.0.0.1:{listener.getsockname()[1]}" for n, listener in enumerate(listeners)}
    monkeypatch.setenv("GOSSIP_ENDPOINTS", ",".join(addresses.values()))
    if tls:
        for line in ("certs init", "certs node n0 n1 n2", "certs client operator"):
            gossipctl(line)
        for name, file in {"CA": "ca.crt", "CERT": "operator.crt", "KEY": "operator.key"}.items():
            monkeypatch.setenv(f"GOSSIP_TLS_{name}", file)
    for listener in listeners:
        listener.close()
    peers = ",".join(f"{name}={address}" for name, address in addresses.items())
    processes = Processes()
    try:
        for name, address in addresses.items():
            flags = [f"--id={name}", f"--listen={address}", f"--peers={peers}", f"--data={name}"]
            certificate = [f"--tls-cert={name}.crt", f"--tls-key={name}.key"] if tls else []
            processes.start(name, [str(PROGRAMS / "gossip-worker"), *flags, *certificate])
        gossipctl(f"run list --timeout {TIMEOUT}s")
        yield processes
    finally:
        for process in processes.values():
            process.kill()
            process.wait()


def start_workers(processes: Processes, shards: str) -> None:
    """Starts each example on its own run, and waits until both are working."""
    for name in WORKERS:
        gossipctl(f"run create {name}")
        gossipctl(f"shard register {name} {shards} --start")
    for name, command in WORKERS.items():
        processes.start(name, [*command, name, "first"])
    until(lambda: all(len(keys(name)) > 1 for name in WORKERS))


@pytest.mark.parametrize(("fault", "tls"), [("SIGKILL", False), ("SIGSTOP", True)])
def test_each_key_runs_once_although_the_leader_fails(processes: Processes, fault: str) -> None:
    start_workers(processes, "a:..180 b:180..")
    processes[leader()].send_signal(signal.Signals[fault])
    assert all(len(keys(name)) < len(KEYS) for name in WORKERS), "the fault came too late"
    for name in WORKERS:
        processes.finish(name)
        assert sorted(keys(name)) == KEYS
        assert json.loads(gossipctl(f"run get {name} --json"))["status"] == "done"


@pytest.mark.parametrize("tls", [False])
def test_a_paused_worker_is_replaced_and_then_stops(processes: Processes) -> None:
    start_workers(processes, "a:..")
    for name, command in WORKERS.items():
        processes[name].send_signal(signal.SIGSTOP)
        processes.start(f"{name}-next", [*command, name, "next"])
    for name in WORKERS:
        processes.finish(f"{name}-next")
        processes[name].send_signal(signal.SIGCONT)
        assert "left a" in processes.finish(name)
        both = keys(name) + keys(f"{name}-next")
        assert sorted(set(both)) == KEYS
        assert len(both) <= len(KEYS) + 1, "only the key that was in progress may run twice"


@pytest.mark.parametrize("tls", [False])
def test_a_wrong_run_is_an_error(processes: Processes) -> None:
    gossipctl("run create job --ids 1..3")
    gossipctl("run create open")
    for name, command in WORKERS.items():
        for run, message in {"job": "is a job", "open": "RUN_NOT_STARTED", "missing": "RUN_NOT_FOUND"}.items():
            processes.start(name, [*command, run, "w"])
            assert message in processes.finish(name, code=1)


@pytest.mark.parametrize("tls", [False])
@pytest.mark.parametrize("is_restored", [True, False])
def test_a_worker_continues_only_in_a_restore_of_its_cluster(processes: Processes, is_restored: bool) -> None:
    start_workers(processes, "a:..")
    gossipctl("backup backup")
    commands = {name: processes[name].args for name in ("n0", "n1", "n2")}
    for name in commands:
        processes[name].kill()
        processes[name].wait()
        shutil.rmtree(name)
    for name, command in commands.items():
        if is_restored:
            flags = [flag for flag in command[1:] if not flag.startswith("--listen")]
            subprocess.run([command[0], "restore", "backup", *flags], check=True)
        processes.start(name, command)
    for name in WORKERS:
        errors = processes.finish(name, code=0 if is_restored else 1)
        assert (sorted(set(keys(name))) == KEYS) if is_restored else ("CLUSTER_MISMATCH" in errors)
