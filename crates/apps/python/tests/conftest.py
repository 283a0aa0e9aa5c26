"""Real nodes for the tests. GOSSIP_BIN_DIR has the programs; the default is the build of `cargo test`."""

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

import pytest

import gossip_rs

PROGRAMS = Path(os.environ.get("GOSSIP_BIN_DIR") or Path(__file__).parents[4] / "target/debug").absolute()

Method = Literal["fork", "spawn"]


def script_environment() -> dict[str, str]:
    """Lets a new interpreter import the package that is being tested."""
    return {**os.environ, "PYTHONPATH": str(Path(gossip_rs.__file__).parents[1])}


class Cluster:
    def __init__(self, size: int, folder: Path) -> None:
        listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(size)]
        addresses = {f"n{n}": f"127.0.0.1:{listener.getsockname()[1]}" for n, listener in enumerate(listeners, 1)}
        for listener in listeners:
            listener.close()
        self.endpoints = ",".join(addresses.values())
        peers = ",".join(f"{name}={address}" for name, address in addresses.items())
        program = PROGRAMS / "gossip-worker"
        self.nodes = {
            name: subprocess.Popen(
                [program, f"--id={name}", f"--listen={address}", f"--peers={peers}", f"--data={folder / name}"],
                stderr=subprocess.DEVNULL,
            )
            for name, address in addresses.items()
        }
        if size == 1:
            init = [str(PROGRAMS / "gossipctl"), f"--endpoints={self.endpoints}", "--timeout=60s", "init"]
            subprocess.run(init, check=True, env={})

    def kill_leader(self) -> None:
        status = subprocess.run(["gossipctl", "--json", "status"], capture_output=True, check=True)
        leader = next(node["node"] for node in json.loads(status.stdout)["nodes"] if node["role"] == "leader")
        self.nodes[leader].kill()

    def stop(self) -> None:
        for node in self.nodes.values():
            node.kill()
            node.wait()


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(1, tmp_path_factory.mktemp("node"))
    yield cluster
    cluster.stop()


@pytest.fixture(autouse=True)
def environment(node: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each test has its own tenant and working directory."""
    for name in [name for name in os.environ if name.startswith("GOSSIP_")]:
        monkeypatch.delenv(name)
    # A spawned process imports this file again, and must find the same programs.
    monkeypatch.setenv("GOSSIP_BIN_DIR", str(PROGRAMS))
    monkeypatch.setenv("PATH", f"{PROGRAMS}:{os.environ['PATH']}")
    monkeypatch.setenv("GOSSIP_ENDPOINTS", node.endpoints)
    monkeypatch.setenv("GOSSIP_TENANT", tmp_path.name)
    monkeypatch.setenv("GOSSIP_TIMEOUT", "60s")
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=["fork", "spawn"])
def method(request: pytest.FixtureRequest) -> Method:
    """Runs the test with each way to start processes."""
    chosen: Method = request.param
    return chosen


@pytest.fixture
def three_nodes(environment: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    cluster = Cluster(3, tmp_path)
    monkeypatch.setenv("GOSSIP_ENDPOINTS", cluster.endpoints)
    yield cluster
    cluster.stop()
