"""What a worker process inherits, and how it ends."""

import atexit
import copy
import ctypes
import functools
import gzip
import logging.handlers
import multiprocessing
import os
import random
import signal
import socket
import sqlite3
import subprocess
import tarfile
import tempfile
import threading
import time
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy
import numpy.random
import pytest
from conftest import Method

import gossip_rs


def meet_other_process(item: int) -> None:
    """Waits until items 0 and 1 both run, which needs two processes."""
    Path(f"arrived-{item}").touch()
    while not Path(f"arrived-{1 - item}").exists():
        time.sleep(0.01)


def in_two_processes(function: Callable[[], Any], method: Method = "fork", **options: Any) -> list[Any]:
    """Calls the function once in each of two processes."""
    job = gossip_rs.Job.create("job", items=range(2), results="out")

    @job.worker(processes=2, start=method, stall=60, **options)
    def meet(item: int) -> Any:
        meet_other_process(item)
        return function()

    meet.run()
    return job.results()


@pytest.mark.parametrize("mode", ["rb", "r+b", "a+b"])
def test_each_fork_reads_from_its_own_offset(mode: str) -> None:
    Path("data").write_text("abcdef")
    with open("data", mode) as file:
        file.seek(2)
        assert in_two_processes(lambda: file.read().decode()) == ["cdef", "cdef"]
        assert file.read() == b"cdef"


@pytest.mark.parametrize("mode", ["w", "w+", "a"])
def test_the_writes_of_forks_follow_each_other(mode: str) -> None:
    with open("data", mode) as file:
        file.write("<")
        in_two_processes(lambda: file.write("x"))
        file.write(">")
    assert Path("data").read_text() == "<xx>"


def test_each_process_draws_its_own_numbers(method: Method) -> None:
    generators: list[Any] = [random.Random(), numpy.random.default_rng(), numpy.random.RandomState(), numpy.random]
    first, second = in_two_processes(lambda: [generator.random() for generator in generators], method)
    assert len({*first, *second}) == 8


@pytest.mark.parametrize("reseed", [None, True, False])
def test_new_seeds_warn_once_unless_declared(reseed: Any, method: Method, capfd: pytest.CaptureFixture[str]) -> None:
    generator = random.Random(1)
    numbers = in_two_processes(lambda: generator.random(), method, reseed=reseed)
    assert numbers.count(generator.random()) == (2 if reseed is False else 0)
    assert capfd.readouterr().err.count("got a new seed") == (1 if reseed is None else 0)


@pytest.mark.parametrize("use", [id, copy.deepcopy])
def test_new_seeds_warn_only_if_they_are_used(use: Callable[[Any], Any], capfd: pytest.CaptureFixture[str]) -> None:
    generators = [random.Random(1), numpy.random.default_rng(1), numpy.random.RandomState(1)]
    system = random.SystemRandom()
    in_two_processes(lambda: [bool(use(generators)), random.choice("ab"), system.random()])
    assert ("got a new seed" in capfd.readouterr().err) == (use is copy.deepcopy)


def test_a_generator_that_is_seeded_from_the_item_repeats_its_numbers(capfd: pytest.CaptureFixture[str]) -> None:
    def draw(item: int) -> float:
        return random.Random(item).random()

    job = gossip_rs.Job.create("job", items=range(4), results="out")
    job.worker(processes=2)(draw).run()
    assert job.results() == [draw(item) for item in range(4)]
    assert "warning" not in capfd.readouterr().err


def test_generators_in_a_collection_of_over_1000_keep_their_seeds() -> None:
    generators = [random.Random(seed) for seed in range(1001)]
    numbers = in_two_processes(lambda: generators[0].random(), reseed=True)
    assert numbers == [generators[0].random()] * 2


def test_an_inherited_archive_is_refused_and_stays_intact() -> None:
    with zipfile.ZipFile("all.zip", "w") as archive:
        archive.writestr("before", "text")
        with pytest.raises(gossip_rs.Error, match=r'all\.zip was opened before.*start="spawn"'):
            in_two_processes(lambda: archive.writestr("member", "text"))
    with zipfile.ZipFile("all.zip") as archive:
        assert archive.read("before") == b"text"
    with tarfile.open("all.tar", "w|") as stream, pytest.raises(gossip_rs.Error, match=r"all\.tar"):
        in_two_processes(lambda: stream.addfile(tarfile.TarInfo("member")))


def test_an_inherited_connection_is_refused_only_if_it_is_used() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        with pytest.raises(gossip_rs.Error, match="the connection to .* was opened before"):
            in_two_processes(lambda: client.send(b"request"))
        assert in_two_processes(lambda: 1) == [1, 1]


def test_setup_may_replace_the_connection_of_the_script() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:

        def connect() -> None:
            nonlocal client
            client = socket.create_connection(server.getsockname())

        @gossip_rs.Job.create("job", items=range(2)).worker(processes=2, setup=connect, stall=60)
        def send(_: None, item: int) -> None:
            meet_other_process(item)
            client.sendall(b"fork")

        send.run()
        client.sendall(b"main")
        assert [server.accept()[0].recv(4) for _ in range(3)] == [b"main", b"fork", b"fork"]


def test_a_fork_may_reconnect_when_its_inherited_connection_fails() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:

        def send_like_a_connection_pool() -> None:
            client.sendall(b"lost")
            assert client.recv(1) == b""
            client.close()
            with socket.create_connection(server.getsockname()) as replacement:
                replacement.sendall(b"fork")

        in_two_processes(send_like_a_connection_pool)
        client.sendall(b"main")
        assert [server.accept()[0].recv(4) for _ in range(3)] == [b"main", b"fork", b"fork"]


def test_setup_may_open_the_database_file_of_the_script() -> None:
    connect = functools.partial(sqlite3.connect, "data.db", timeout=60, isolation_level=None)
    own = connect()
    own.execute("CREATE TABLE items(item)")

    @gossip_rs.Job.create("job", items=range(2)).worker(processes=2, setup=connect, stall=60)
    def insert(database: sqlite3.Connection, item: int) -> None:
        meet_other_process(item)
        database.execute("INSERT INTO items VALUES(?)", [item])

    insert.run()
    assert sorted(own.execute("SELECT * FROM items")) == [(0,), (1,)]
    own.close()


@pytest.fixture
def logger() -> Iterator[logging.Logger]:
    """Its handlers are closed after the test."""
    logger = logging.getLogger("program")
    yield logger
    while logger.handlers:
        logger.handlers.pop().close()


@pytest.mark.parametrize(
    "make_handler",
    [
        lambda address: logging.handlers.SocketHandler(*address),
        lambda address: logging.handlers.SysLogHandler(address, socktype=socket.SOCK_STREAM),
    ],
    ids=["socket", "syslog"],
)
def test_forks_share_the_connection_of_a_log(make_handler: Any, logger: logging.Logger) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        handler = make_handler(server.getsockname())
        logger.addHandler(handler)
        logger.warning("from the script")
        in_two_processes(lambda: logger.warning("from a fork"))
        handler.close()
        received = server.accept()[0].makefile("rb").read()
    assert received.count(b"from a fork") == 2


def test_a_log_that_two_processes_overwrite_only_warns(
    logger: logging.Logger, capfd: pytest.CaptureFixture[str]
) -> None:
    def log() -> None:
        logger.addHandler(logging.FileHandler("log", mode="w"))
        logger.warning("from a fork")

    in_two_processes(log)
    assert "overwritten lines of the log" in capfd.readouterr().err


def test_a_fork_that_waits_for_a_thread_of_its_parent_is_reported() -> None:
    job = gossip_rs.Job.create("job", items=range(1))
    with ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()
        with pytest.raises(gossip_rs.Error, match='deadlocked.*start="spawn"'):
            job.worker(stall=60, tries=1)(lambda _: pool.submit(int)).run()
        assert job.failed() == []
        # A long wait for a thread of its own is no deadlock.
        job.worker(setup=ThreadPoolExecutor)(lambda own, _: own.submit(time.sleep, 4.5)).run()


def test_a_long_wait_for_another_fork_is_no_deadlock() -> None:
    lock = multiprocessing.Lock()

    def hold_the_lock() -> bool:
        with lock:
            is_first = not Path("held").exists()
            Path("held").touch()
            time.sleep(4.5 if is_first else 0)
        return is_first

    assert sorted(in_two_processes(hold_the_lock)) == [False, True]


def test_spawn_names_an_object_that_it_cannot_send() -> None:
    lock = threading.Lock()
    with pytest.raises(gossip_rs.Error, match="_thread.lock.*`setup`"):
        in_two_processes(lambda: lock.locked(), "spawn")
    mapped = numpy.memmap("numbers", mode="w+", shape=1)
    with open("text", "w+") as writer, open("text") as reader:
        for value in (writer, reader, mapped, numpy.asarray(mapped)):
            with pytest.raises(gossip_rs.Error, match="would not use its file"):
                in_two_processes(functools.partial(id, value), "spawn")


def write_with_a_crash(open_file: Callable[[], Any], method: Method) -> None:
    files: list[Any] = []

    @gossip_rs.Job.create("job", items=range(6)).worker(start=method)
    def write(item: int) -> None:
        if files and not Path("crashed").exists():
            Path("crashed").touch()
            os.kill(os.getpid(), signal.SIGKILL)
        if not files:
            files.append(open_file())
        files[0].write(str(item))

    write.run()


def test_a_file_that_the_function_keeps_open_survives_a_crash(method: Method) -> None:
    write_with_a_crash(functools.partial(open, "digits", "a"), method)
    assert sorted(Path("digits").read_text()) == list("012345")


def test_a_crash_with_an_open_compressed_file_is_an_error(method: Method) -> None:
    with pytest.raises(gossip_rs.Error, match=r"compressed file .*digits\.gz"):
        write_with_a_crash(functools.partial(gzip.open, "digits.gz", "at"), method)


def test_a_file_that_is_overwritten_after_a_crash_is_an_error() -> None:
    with pytest.raises(gossip_rs.Error, match="overwritten its file .*digits"):
        write_with_a_crash(functools.partial(open, "digits", "w"), "fork")


def test_a_file_that_two_processes_overwrite_is_an_error(method: Method) -> None:
    files = []

    def write() -> None:
        files.append(open("shared", "w"))  # noqa: SIM115
        files[-1].write("result")

    with pytest.raises(gossip_rs.Error, match="overwritten its file .*shared"):
        in_two_processes(write, method)


def test_an_inherited_pipe_or_file_of_a_native_library_is_refused() -> None:
    with subprocess.Popen(["echo"], stdout=subprocess.PIPE) as child, pytest.raises(gossip_rs.Error, match="pipe:"):
        in_two_processes(lambda: child.stdout and child.stdout.read())
    library = ctypes.CDLL(None)
    descriptor = library.creat(b"native", 0o600)
    with pytest.raises(gossip_rs.Error, match="native was opened before"):
        in_two_processes(lambda: library.write(descriptor, b"x", 1))
    os.close(descriptor)


def test_a_process_finishes_its_own_objects_and_not_those_of_its_parent(method: Method) -> None:
    kept: list[Any] = []

    @gossip_rs.Job.create("job", items=["text"]).worker(start=method)
    def leave_open(item: str) -> None:
        atexit.register(os.mkdir, "handler")
        threading.Timer(0.3, os.mkdir, ["thread"]).start()
        kept.extend([zipfile.ZipFile("own.zip", "w"), gzip.open("own.gz", "wt")])  # noqa: SIM115
        kept[0].writestr(item, "")
        kept[1].write(item)

    with tempfile.TemporaryDirectory(dir=".") as folder:
        leave_open.run()
        assert all(map(os.path.isdir, [folder, "handler", "thread"]))
    assert zipfile.is_zipfile("own.zip") and gzip.decompress(Path("own.gz").read_bytes()) == b"text"


def test_the_detached_child_of_a_crashed_try_ends_before_the_next_try(method: Method) -> None:
    job = gossip_rs.Job.create("job", items=range(1), results="out")

    @job.worker(start=method)
    def has_survived(_: int) -> bool:
        if not Path("pid").exists():
            subprocess.run("trap '' TERM; sleep 60 & echo $! > pid", shell=True, start_new_session=True, check=True)
            os.kill(os.getpid(), signal.SIGKILL)
        return Path("/proc", Path("pid").read_text().strip()).exists()

    has_survived.run()
    assert job.results() == [False]


def test_a_fork_does_not_copy_the_data_of_its_parent() -> None:
    def copied_kilobytes() -> int:
        return int(Path("/proc/self/smaps_rollup").read_text().split("Private_Dirty:")[1].split()[0])

    rows = [[number] for number in range(1_000_000)]
    assert max(in_two_processes(lambda: rows[0][0] + copied_kilobytes())) < 30_000
