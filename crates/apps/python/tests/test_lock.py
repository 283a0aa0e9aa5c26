"""Locks, against a real node."""

import json
import multiprocessing
import os
import signal
import subprocess
import time
from typing import Any

import pytest

from gossip_rs import Error
from gossip_rs._lock import LockHeld, LockLost, lock


def held_locks() -> Any:
    return json.loads(subprocess.check_output(["gossipctl", "--json", "locks"]))["locks"]


def test_a_block_holds_the_lock_and_fences_rise() -> None:
    with lock("März report", lease=3) as first:
        assert not first.wait_lost(4), "the lease is renewed"
        assert [(row["name"], row["storage_fence"]) for row in held_locks()] == [("März report", first.fence)]
        with pytest.raises(LockHeld, match="is held"), lock("März report", wait=0):
            pytest.fail("two holders")
    assert first.lost
    with lock("März report", wait=0) as second:
        assert second.fence > first.fence


def test_an_exception_passes_through_and_releases_the_lock() -> None:
    with pytest.raises(KeyError), lock("a"):
        raise KeyError
    assert held_locks() == []


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP])
def test_a_loss_is_known_before_the_next_holder_starts(fault: int) -> None:
    with pytest.raises(LockLost), lock("a", lease=3) as held:
        # The holder's default name ends with the id of its process.
        os.kill(int(held_locks()[0]["worker"].rpartition("/")[2]), fault)
        with lock("a"), pytest.raises(LockLost):
            held.check()


def test_leaving_after_a_forced_release_raises() -> None:
    with pytest.raises(LockLost, match="lost the lock a"), lock("a") as held:
        holder = [f"--worker={held_locks()[0]['worker']}", f"--fence={held.fence}"]
        subprocess.run(["gossipctl", "release", "@locks", "a", *holder], check=True)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_does_not_delay_the_release() -> None:
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,), daemon=True)
    with lock("a"):
        child.start()
    assert held_locks() == []
    assert child.is_alive()
    child.kill()
    child.join()


def test_a_minimum_hold_outlasts_the_block() -> None:
    with lock("a", hold_at_least=3600):
        pass
    assert held_locks()[0]["left_ms"] > 3_000_000


@pytest.mark.parametrize(("name", "lease", "cause"), [("", 30, "NAME"), ("--help", 30, "hyphen"), ("a", 0, "--lease")])
def test_an_invalid_argument_is_named(name: str, lease: float, cause: str) -> None:
    with pytest.raises(Error, match=cause), lock(name, lease=lease):
        pytest.fail("the block ran")
