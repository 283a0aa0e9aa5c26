"""What a worker function gets, and when its items count as done."""

import csv
import ctypes
import gzip
import os
import runpy
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from conftest import Method, script_environment

import gossip_rs


def append(name: str, line: object) -> None:
    with open(name, "a") as file:
        print(line, file=file)


def lines(name: str) -> list[str]:
    return Path(name).read_text().splitlines()


def test_setup_runs_once_per_process_and_results_keep_their_order(method: Method) -> None:
    paths = [Path(f"photos/{number}.jpg") for number in range(500)]
    job = gossip_rs.Job.create("embed", items=paths, results="out")

    def load_model() -> str:
        append("loads", os.environ["GOSSIP_SLOT"])
        return "model"

    @job.worker(batch=16, processes=3, setup=load_model, start=method)
    def embed(model: str, batch: list[str]) -> list[dict[str, Any]]:
        for descriptor in (1, 2):
            os.write(descriptor, b'{"id":1,"ok":false}\n')
        assert os.read(0, 1) == b"" and gossip_rs.current_task().fence
        return [{"path": path, "by": [model, 1]} for path in batch]

    embed.run()
    assert gossip_rs.Job("embed", results="out").results() == [{"path": str(p), "by": ["model", 1]} for p in paths]
    assert len(lines("loads")) == len(set(lines("loads"))) and set(lines("loads")) <= {"1", "2", "3"}


@pytest.mark.parametrize(
    "items",
    [
        ["a b", " ", "-n", "{}", "ä\u2028", os.fsdecode(b"m\xfcller"), "a b"],
        range(-2, 3),
        ["two\nlines", "", "\ufeff\0"],
        [{"b": 2**70, "a": [0.1, None]}, 7, None],
    ],
    ids=["names", "range", "texts", "values"],
)
def test_items_arrive_unchanged(items: Any) -> None:
    job = gossip_rs.Job.create("copy", items=items, results="out")
    job.worker()(repr).run()
    assert job.results() == [repr(item) for item in items]


def test_unsuitable_items_are_rejected() -> None:
    for items in ("abc", {"a", "b"}, [object()], [{1: "a", "1": "b"}], [{(1, 2): "a"}]):
        with pytest.raises(TypeError):
            gossip_rs.Job.create("job", items=items)
    with pytest.raises(ValueError, match="no items"):
        gossip_rs.Job.create("job", items=[])
    gossip_rs.Job.create("job", items=["a"])
    with pytest.raises(gossip_rs.Error, match="different items"):
        gossip_rs.Job.create("job", items=["b"])


def test_an_item_is_done_only_if_its_function_returns() -> None:
    job = gossip_rs.Job.create("job", items=range(8), results="out")

    @job.worker(batch=4, tries=1)
    def double(batch: list[int]) -> Iterator[int]:
        for item in batch:
            if not Path("fixed").exists():
                if item == 1:
                    raise ValueError("no good \udcfc")
                if item == 2:
                    sys.exit(0)
                if item == 3:
                    os.kill(os.getpid(), signal.SIGKILL)
            yield 2 * item

    with pytest.raises(gossip_rs.Incomplete, match="3 failed, first '1': ValueError: no good"):
        double.run()
    failed = job.failed()
    assert [entry["item"] for entry in failed] == ["1", "2", "3"]
    assert failed[2]["signal"] == "SIGKILL"
    with pytest.raises(gossip_rs.Incomplete, match="no result for 3 of 8"):
        job.results()
    assert job.results(partial=True) == [0, None, None, None, 8, 10, 12, 14]
    streamed: dict[int, int] = {}
    with pytest.raises(gossip_rs.Incomplete):
        streamed.update(job.iter_results())
    assert streamed == dict(job.iter_results(partial=True)) == {0: 0, 4: 8, 5: 10, 6: 12, 7: 14}

    Path("fixed").touch()
    job.retry()
    double.run()
    assert job.results() == [2 * item for item in range(8)]


def test_no_retry_sets_an_item_aside_at_once() -> None:
    job = gossip_rs.Job.create("job", items=["bad", "good"], results="out")

    @job.worker()
    async def check(item: str) -> str:
        append("tries", item)
        if item == "bad":
            raise gossip_rs.NoRetry
        return item

    with pytest.raises(gossip_rs.Incomplete):
        check.run()
    assert sorted(lines("tries")) == ["bad", "good"]
    subprocess.run(["gossipctl", "run", "skip", "job"], check=True)
    assert job.results() == [None, "good"]


def test_a_failing_setup_blames_no_item(method: Method) -> None:
    job = gossip_rs.Job.create("job", items=range(3))
    with pytest.raises(gossip_rs.Error, match="No such file or directory: 'model'"):
        job.worker(setup=lambda: Path("model").read_text(), processes=2, tries=1, start=method)(print).run()
    assert job.failed() == []


def test_run_raises_if_items_were_done_without_storing_their_results() -> None:
    gossip_rs.Job.create("job", items=range(3)).worker()(str).run()
    with pytest.raises(gossip_rs.Incomplete, match="not stored"):
        gossip_rs.Job("job", results="out").worker()(str).run()


def test_a_held_gil_does_not_lose_the_lease() -> None:
    job = gossip_rs.Job.create("job", items=["a"])

    @job.worker(lease=4)
    def hold(item: str) -> None:
        append("tries", item)
        # Unlike CDLL, PyDLL keeps the GIL during the call.
        ctypes.PyDLL(None).sleep(5)

    hold.run()
    assert lines("tries") == ["a"]


def test_writes_to_any_open_file_are_flushed() -> None:
    with open("rows", "w", newline="") as file:
        writer = csv.writer(file)
        gossip_rs.Job.create("rows", items=range(3)).worker()(lambda item: writer.writerow([item])).run()
    assert sorted(lines("rows")) == ["0", "1", "2"]


def test_an_open_compressed_file_is_refused() -> None:
    worker = gossip_rs.Job.create("packed", items=range(3)).worker()(print)
    with gzip.open("rows.gz", "wt"), pytest.raises(gossip_rs.Error, match="compressed file"):
        worker.run()


def test_a_returned_future_is_awaited() -> None:
    def slow(item: int) -> None:
        time.sleep(0.1)
        append("finished", item)

    @gossip_rs.Job.create("futures", items=range(3)).worker(setup=ThreadPoolExecutor)
    def submit(pool: ThreadPoolExecutor, item: int) -> Future[None]:
        return pool.submit(slow, item)

    submit.run()
    assert sorted(lines("finished")) == ["0", "1", "2"]


def test_the_items_of_a_different_function_count_only_if_its_version_accepts_them() -> None:
    def scale(factor: int) -> Callable[[int], int]:
        return lambda item: factor * item

    job = gossip_rs.Job.create("changed", items=range(3), results="out")
    job.worker()(scale(2)).run()
    job.worker(processes=2, start="spawn")(scale(2)).run()
    others: list[Callable[[int], Any]] = [scale(3), lambda item: item, str]
    for other in others:
        with pytest.raises(gossip_rs.Error, match="different function") as refusal:
            job.worker()(other).run()
    job.worker(version=str(refusal.value).split('"')[1])(str).run()
    job.reset()
    job.worker()(scale(3)).run()
    assert job.results() == [0, 3, 6]


def test_a_version_replaces_the_checksum() -> None:
    job = gossip_rs.Job.create("job", items=range(2))
    job.worker(version="key: 1")(lambda item: item).run()
    job.worker(version="key: 1")(lambda item: -item).run()
    for version in ("key: 2", None):
        with pytest.raises(gossip_rs.Error, match="different function"):
            job.worker(version=version)(lambda item: item).run()


def test_the_label_of_an_earlier_release_is_understood() -> None:
    def identity(item: int) -> int:
        return item

    def run_after(label: str) -> None:
        job = gossip_rs.Job.create("job", items=range(1))
        job.reset()
        subprocess.run(["gossipctl", "work", "job", f"--label={label}", "--", "true"], check=True)
        job.worker()(identity).run()

    # Versions 0.4 to 0.7 have stored the first label, and 0.3 the command of its proxy.
    run_after("identity-b43bc4a3")
    run_after("python3 -I -S proxy.py")
    with pytest.raises(gossip_rs.Error, match="different function"):
        run_after("identity-00000000")


SCRIPT = """
import gossip_rs, time
BASE = 2
RATES = {"net": BASE}
RATES["tax"] = 3
STARTED = time.time()
UNUSED = 5
class Settings:
    offset = 7
def helper(item):
    return +item * RATES["net"]  # comment
if __name__:
    LIMIT: int = 9
@gossip_rs.Job.create("job", range(2)).worker(tries=1)
def work(item):
    return min(helper(item) + Settings.offset, LIMIT, STARTED)
work.run()
"""


def test_an_edited_helper_or_constant_changes_the_function_and_other_edits_do_not() -> None:
    def run(old: str, new: str) -> None:
        script = Path(f"{old.encode().hex()}.py")
        script.write_text(SCRIPT.replace(old, new))
        runpy.run_path(str(script))

    for edit in [("comment", "note"), ("tries=1", "tries=2"), ("UNUSED = 5", "UNUSED = 6")]:
        run(*edit)
    for edit in [("+item", "-item"), ("BASE = 2", "BASE = 10"), ("] = 3", "] = 4"), ("= 7", "= 8"), ("= 9", "= 1")]:
        with pytest.raises(gossip_rs.Error, match="different function"):
            run(*edit)


@pytest.mark.parametrize(
    "reader", ["import rates as r\nf = lambda x: r.NET", "from rates import NET\nf = lambda x: NET"]
)
def test_a_constant_in_a_module_beside_the_script_counts(reader: str) -> None:
    Path("main.py").write_text(f"{reader}\nimport gossip_rs\ngossip_rs.Job.create('job', range(1)).worker()(f).run()")

    def run(rates: str) -> str:
        Path("rates.py").write_text(rates)
        command = [sys.executable, "-B", "main.py"]
        return subprocess.run(command, env=script_environment(), capture_output=True, text=True, check=False).stderr

    assert "Error" not in run("NET = 2") + run("NET = 2\nTAX = 3")
    assert "different function" in run("NET = 10")


def test_without_a_source_file_a_literal_counts_and_a_computed_value_does_not() -> None:
    def run(rate: str) -> None:
        script = f"RATE = {rate}\nSTARTED = time.time()\njob.worker()(lambda item: (RATE, STARTED)).run()"
        exec(script, {"job": job, "time": time})  # noqa: S102

    job = gossip_rs.Job.create("job", items=range(2))
    run("2")
    run("2")
    for rate in ("10", "2.5", "'2'", "None"):
        with pytest.raises(gossip_rs.Error, match="different function"):
            run(rate)


# A notebook has no file, and keeps the text of each cell in `linecache`.
AS_CELL = """
import linecache
source = open("main.py").read()
linecache.cache["cell"] = (len(source), None, source.splitlines(True), "cell")
exec(compile(source, "cell", "exec"))
"""
RATE_SCRIPT = """
import gossip_rs
RATE = {}
@gossip_rs.Job("job").worker()
def convert(item):
    return item * RATE
convert.run()
"""


@pytest.mark.parametrize(("first", "second"), [(["main.py"], ["-c", AS_CELL]), (["-c", AS_CELL], ["main.py"])])
def test_a_script_and_a_notebook_share_a_job_if_their_constants_are_equal(first: list[str], second: list[str]) -> None:
    def run(arguments: list[str], rate: int) -> str:
        Path("main.py").write_text(RATE_SCRIPT.format(rate))
        command = [sys.executable, *arguments]
        return subprocess.run(command, env=script_environment(), capture_output=True, text=True, check=False).stderr

    gossip_rs.Job.create("job", items=range(1))
    assert "Error" not in run(first, 2) + run(second, 2)
    assert "different function" in run(second, 3)


def test_a_stored_error_has_no_password() -> None:
    def connect(user: str, login: str) -> None:
        raise ConnectionError(f"no route to postgres://{user}:{login}@db")

    job = gossip_rs.Job.create("job", items=["ann"])
    with pytest.raises(gossip_rs.Incomplete):
        job.worker(tries=1)(lambda item: connect(item, "Zq7w")).run()
    stored = "\n".join(job.failed()[0]["stderr"])
    assert "in <lambda>" in stored and stored.endswith("postgres://***@db") and "Zq7w" not in stored


def test_a_deleted_job_frees_its_name_and_leaves_its_results() -> None:
    gossip_rs.Job.create("job", items=["never run"]).delete()
    job = gossip_rs.Job.create("job", items=range(2), results="out")
    job.worker()(str).run()
    assert gossip_rs.Job("job", results="out").results(offline=True) == ["0", "1"]
    job.delete()
    assert gossip_rs.Job("job", results="out").results() == ["0", "1"]
    with pytest.raises(gossip_rs.Error):
        gossip_rs.Job("other", results="out").results(partial=True)


def test_only_the_item_with_a_damaged_result_runs_again() -> None:
    job = gossip_rs.Job.create("job", items=["first", "second", "third"], results="out")

    @job.worker()
    def upper(item: str) -> str:
        append("tries", item)
        return item.upper()

    upper.run()
    [file] = Path("out").glob("*/*")
    file.write_bytes(file.read_bytes().replace(b"SECOND", b"SECUND"))
    assert job.results(partial=True) == ["FIRST", None, "THIRD"]
    with pytest.raises(gossip_rs.Incomplete, match="item 2 is damaged"):
        upper.run()
    job.reset(keep_results=True)
    upper.run()
    assert lines("tries")[3:] == ["second"] and job.results() == ["FIRST", "SECOND", "THIRD"]


def test_a_row_has_the_order_of_its_columns() -> None:
    subprocess.run(["gossipctl", "run", "create", "job", "--csv=-"], input=b"old,new,age\na,b,c\n", check=True)
    job = gossip_rs.Job("job", results="out")
    job.worker()(list).run()
    assert job.results() == [["old", "new", "age"]]


def test_a_change_of_a_decorated_helper_is_noticed() -> None:
    def function_with(factor):
        module = {}
        exec(f"import functools\nhelper = functools.cache(lambda x: x * {factor})\nf = lambda x: helper(x)", module)  # noqa: S102
        return module["f"]

    job = gossip_rs.Job.create("job", items=range(2))
    job.worker()(function_with(1)).run()
    job.worker()(function_with(1)).run()
    with pytest.raises(gossip_rs.Error, match="a different function"):
        job.worker()(function_with(100)).run()
