"""Programs that work with version 0.3.0. Each asserts the result of that version.

Usage: python released_programs.py NAME [OPTION=VALUE]. The option is the change that the upgrade page asks for.
"""

import ast
import asyncio
import csv
import dataclasses
import enum
import functools
import http.client
import http.server
import logging.handlers
import multiprocessing.shared_memory
import os
import random
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from os import environ
from pathlib import Path
from typing import Any

import numpy

import gossip_rs

ITEMS = list(range(8))
DOUBLED = [2 * item for item in ITEMS]
LONGER_THAN_A_DEADLOCK = 4.5

PROGRAMS: dict[str, Callable[..., None]] = {}


def program(function: Callable[..., None]) -> Callable[..., None]:
    PROGRAMS[function.__name__] = function
    return function


def run(function: Callable[..., Any], items: Iterable[Any] = ITEMS, **options: Any) -> gossip_rs.Job:
    job = gossip_rs.Job.create("job", items, results=options.pop("results", "out"))
    options.setdefault("processes", 2)
    job.worker(**options)(function).run()
    return job


def failed_items(function: Callable[..., Any], **options: Any) -> list[str]:
    try:
        run(function, processes=1, tries=1, **options)
    except gossip_rs.Incomplete as error:
        print(error, file=sys.stderr)
    return [entry["item"] for entry in gossip_rs.Job("job").failed()]


def module_from(source: str) -> Any:
    Path("own_module.py").write_text(source)
    sys.path.insert(0, ".")
    return import_module("own_module")


def log(item: int) -> None:
    logging.getLogger("program").warning("item %s", item)


def count_lines(path: str) -> int:
    return len(Path(path).read_text().splitlines())


def meet_other_process() -> None:
    Path(f"arrived-{environ['GOSSIP_SLOT']}").touch()
    while not (Path("arrived-1").exists() and Path("arrived-2").exists()):
        time.sleep(0.01)


class Doubler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        body = b"%d" % (2 * int(self.path[1:]))
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def start_server() -> str:
    environ["no_proxy"] = "127.0.0.1"
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Doubler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_port}"


def query(connection: http.client.HTTPConnection, item: int) -> int:
    connection.request("GET", f"/{item}")
    return int(connection.getresponse().read())


@program
def generator_per_item(count: int = len(ITEMS), **change: bool) -> None:
    generators = [numpy.random.default_rng(seed) for seed in range(count)]
    job = run(lambda item: generators[item].normal(), **change)
    assert job.results() == [generators[item].normal() for item in ITEMS]


@program
def long_list_of_generators() -> None:
    generator_per_item(1001)


@program
def generator_in_setup(**change: bool) -> None:
    generator = numpy.random.default_rng(0)
    job = run(lambda model, _: model, setup=lambda: generator.normal(), **change)
    assert set(job.results()) == {generator.normal()}


@program
def sklearn_clone(**change: bool) -> None:
    points = numpy.random.default_rng(1).normal(size=(50, 5))
    sums = points.sum(axis=1)
    model = import_module("sklearn.tree").ExtraTreeRegressor(random_state=numpy.random.RandomState(0))

    def score(item: int) -> Any:
        clone = import_module("sklearn.base").clone(model)
        return clone.set_params(max_depth=item + 1).fit(points, sums).score(points, sums)

    assert run(score, **change).results() == list(map(score, ITEMS))


@program
def seed_from_item() -> None:
    assert run(lambda item: random.Random(item).random()).results() == [random.Random(item).random() for item in ITEMS]


@program
def requests_session() -> None:
    """In version 0.3.0, the processes could also get each other's responses."""
    address = start_server()
    session = import_module("requests").Session()
    session.get(f"http://{address}/0")
    assert run(lambda item: session.get(f"http://{address}/{item}").json()).results() == DOUBLED


@program
def connections_of_script_and_setup() -> None:
    connect = functools.partial(http.client.HTTPConnection, start_server())
    own = connect()
    query(own, 0)
    assert run(query, setup=connect).results() == [query(own, item) for item in ITEMS]


@program
def setup_replaces_global_connection() -> None:
    address = start_server()

    def connect() -> None:
        global connection
        connection = http.client.HTTPConnection(address)
        connection.connect()

    connect()
    assert run(lambda _, item: query(connection, item), setup=connect).results() == DOUBLED


@program
def sqlalchemy_dispose() -> None:
    engine = import_module("sqlalchemy").create_engine("sqlite:///data.db")

    def double(_: None, item: int) -> Any:
        with engine.connect() as connection:
            return connection.exec_driver_sql("SELECT 2 * ?", (item,)).scalar()

    double(None, 0)
    assert run(double, setup=lambda: engine.dispose(close=False)).results() == DOUBLED


def log_over_tcp(make_handler: Callable[[Any], logging.Handler]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        logging.basicConfig(handlers=[make_handler(server.getsockname())])
        log(-1)
        run(log)
        logging.shutdown()
        received = server.accept()[0].makefile("rb").read()
    assert all(b"item %d" % item in received for item in ITEMS)


@program
def log_to_syslog() -> None:
    log_over_tcp(lambda address: logging.handlers.SysLogHandler(address, socktype=socket.SOCK_STREAM))


@program
def log_to_socket() -> None:
    log_over_tcp(lambda address: logging.handlers.SocketHandler(*address))


@program
def log_of_script() -> None:
    logging.basicConfig(filename="log", filemode="w")
    run(log)
    assert count_lines("log") == len(ITEMS)


@program
def log_of_setup() -> None:
    def double(_: None, item: int) -> int:
        meet_other_process()
        log(item)
        return 2 * item

    assert run(double, setup=lambda: logging.basicConfig(filename="log", filemode="w")).results() == DOUBLED


@program
def log_per_slot_with_crash() -> None:
    calls = []

    def double(_: None, item: int) -> int:
        log(item)
        calls.append(item)
        if len(calls) == 2 and not Path("crashed").exists():
            Path("crashed").touch()
            os._exit(9)
        return 2 * item

    job = run(double, processes=1, setup=lambda: logging.basicConfig(filename=environ["GOSSIP_SLOT"], filemode="w"))
    assert job.results() == DOUBLED


@program
def rotating_log() -> None:
    logging.basicConfig(handlers=[logging.handlers.RotatingFileHandler("log", maxBytes=10**6)])
    run(log)
    assert count_lines("log") == len(ITEMS)


@program
def manager_queue() -> None:
    queue = multiprocessing.Manager().Queue()
    run(queue.put)
    assert queue.qsize() == len(ITEMS)


@program
def manager_dictionary() -> None:
    settings = multiprocessing.Manager().dict()
    settings["factor"] = 2
    assert run(lambda item: settings["factor"] * item).results() == DOUBLED


@program
def long_wait_for_lock() -> None:
    lock = multiprocessing.Lock()
    seconds = multiprocessing.Value("d", LONGER_THAN_A_DEADLOCK)

    def double(item: int) -> int:
        meet_other_process()
        with lock:
            time.sleep(seconds.value)
            seconds.value = 0
        return 2 * item

    assert run(double).results() == DOUBLED


@program
def long_wait_for_thread() -> None:
    def wait(seconds: float) -> int:
        with ThreadPoolExecutor() as pool:
            return pool.submit(subprocess.call, ["sleep", str(seconds)]).result()

    assert run(wait, [LONGER_THAN_A_DEADLOCK]).results() == [0]


@program
def sqlite_in_script_and_setup() -> None:
    connect = functools.partial(sqlite3.connect, "data.db", timeout=60, isolation_level=None)
    own = connect()
    own.execute("CREATE TABLE items(item)")
    run(lambda database, item: database.execute("INSERT INTO items VALUES(?)", [item]).rowcount, setup=connect)
    assert sorted(item for (item,) in own.execute("SELECT * FROM items")) == ITEMS


@program
def output_in_memory_map() -> None:
    output = numpy.lib.format.open_memmap("output.npy", mode="w+", dtype="i8", shape=(len(ITEMS),))
    run(lambda item: output.put(item, 2 * item))
    assert numpy.load("output.npy").tolist() == DOUBLED


@program
def output_in_shared_memory() -> None:
    memory = multiprocessing.shared_memory.SharedMemory(create=True, size=len(ITEMS))
    memory.unlink()
    output = numpy.ndarray(len(ITEMS), "u1", memory.buf)
    run(lambda item: output.put(item, 2 * item))
    assert output.tolist() == DOUBLED


@program
def csv_writer_of_script() -> None:
    with open("rows", "w") as file:
        writer = csv.writer(file)
        writer.writerow(["header"])
        run(lambda item: writer.writerow([item]))
    assert count_lines("rows") == 1 + len(ITEMS)


@program
def pandas_batch_by_position() -> None:
    column = import_module("pandas").Series(DOUBLED, index=[100 + item for item in ITEMS])
    assert run(lambda batch: column.iloc[batch], batch=4).results() == DOUBLED


@program
def pandas_filtered_column() -> None:
    column = import_module("pandas").Series(ITEMS)
    assert run(lambda item: column[column >= item]).results() == [ITEMS[item:] for item in ITEMS]


@program
def pandas_means(tolist: bool = False) -> None:
    table = import_module("pandas").DataFrame({"x": [0, 2], "y": [1, 3]})

    def means(item: int) -> Any:
        series = (table * item).mean()
        return series.tolist() if tolist else series

    assert run(means, [1, 2], tries=1).results() == [[1, 2], [2, 4]]


@program
def result_with_integer_keys(**change: bool) -> None:
    assert run(Counter, [[200, 200, 500]]).results(**change) == [{"200": 2, "500": 1}]


@program
def item_with_integer_keys() -> None:
    assert run(lambda item: item["weights"]["1"], [{"weights": {0: 1, 1: 5}}]).results() == [5]


@program
def batch_without_one_result(batch: int = 4) -> None:
    assert failed_items(lambda items: [item for item in items if item != 5], batch=batch) == ["5"]


@program
def one_unstorable_result() -> None:
    assert failed_items(lambda item: {"value": b"x" if item == 5 else item}) == ["5"]


@program
def requests_response() -> None:
    address = start_server()
    requests = import_module("requests")
    run(lambda item: requests.get(f"http://{address}/{item}"), results=None)


@program
def requests_consumed_response() -> None:
    address = start_server()
    requests = import_module("requests")

    def download(item: int) -> Any:
        response = requests.get(f"http://{address}/{item}", stream=True)
        Path(str(item)).write_bytes(b"".join(response.iter_content()))
        return response

    run(download, results=None)
    assert [int(Path(str(item)).read_text()) for item in ITEMS] == DOUBLED


@program
def sqlalchemy_result() -> None:
    connect = import_module("sqlalchemy").create_engine("sqlite://").connect
    run(lambda database, item: database.exec_driver_sql(f"CREATE TABLE t{item}(x)"), setup=connect, results=None)


@program
def cached_helper() -> None:
    factor = functools.lru_cache(lambda: 2)
    assert run(lambda item: factor() * item).results() == DOUBLED


@program
def changed_module() -> None:
    settings = module_from("FACTOR = 1")
    settings.FACTOR = 2
    assert run(lambda item: settings.FACTOR * item).results() == DOUBLED


@program
def own_event_loop() -> None:
    assert run(lambda item: asyncio.run(asyncio.sleep(0, 2 * item))).results() == DOUBLED


@program
def dataclass_and_enum() -> None:
    row = dataclasses.make_dataclass("Row", ["value"])
    factor = enum.Enum("Factor", {"DOUBLE": 2})
    job = run(lambda item: dataclasses.asdict(row(factor.DOUBLE.value * item)))
    assert job.results() == [{"value": value} for value in DOUBLED]


@program
def tqdm_bars() -> None:
    tqdm = import_module("tqdm").tqdm
    assert run(lambda item: sum(tqdm([item, item])), list(tqdm(ITEMS))).results() == DOUBLED


@program
def joblib_inside() -> None:
    joblib = import_module("joblib")
    assert run(lambda item: joblib.Parallel(2)(map(joblib.delayed(abs), item)), [[-1, -2]]).results() == [[1, 2]]


TASKS = """
import gossip_rs
FACTORS = []
def load():
    FACTORS.append(2)
job = gossip_rs.Job.create("job", range(8), results="out")
@job.worker(processes=2, setup=load)
def scale(_, item):
    return FACTORS[0] * item
@job.worker(processes=2)
def double(item):
    return 2 * item
"""


@program
def worker_in_module() -> None:
    tasks = module_from(TASKS)
    tasks.double.run()
    assert tasks.job.results() == DOUBLED


@program
def setup_in_module() -> None:
    tasks = module_from(TASKS)
    tasks.scale.run()
    assert tasks.job.results() == DOUBLED


@program
def setup_fills_imported_variable() -> None:
    tasks = module_from(TASKS)
    factors = tasks.FACTORS
    assert run(lambda _, item: factors[0] * item, range(8), setup=tasks.load).results() == DOUBLED


@program
def imported_environment() -> None:
    assert set(run(lambda _: environ.get("GOSSIP_SLOT")).results()) <= {"1", "2"}


if __name__ == "__main__":
    changes = [argument.split("=") for argument in sys.argv[2:]]
    PROGRAMS[sys.argv[1]](**{name: ast.literal_eval(value) for name, value in changes})
