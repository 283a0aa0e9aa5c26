"""A returned value is finished, and is then stored whole or refused."""

import asyncio
import itertools
import json
import os
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from multiprocessing.pool import ThreadPool
from pathlib import Path
from typing import Any

import numpy
import pytest
from conftest import Method

import gossip_rs


def stored(values: list[Any]) -> gossip_rs.Job:
    job = gossip_rs.Job.create("job", items=range(len(values)), results="out")
    job.worker(batch=4)(lambda batch: [values[item] for item in batch]).run()
    return job


def test_arrays_keep_every_bit_and_are_also_readable_as_lists() -> None:
    random = numpy.random.default_rng(1)
    kinds = ["i1", "i2", "i4", "i8", "u1", "u2", "u4", "u8", "f2", "f4", "f8"]
    arrays = [numpy.frombuffer(random.bytes(480), kind).reshape(2, 3, -1).T for kind in kinds]
    arrays += [numpy.array([numpy.inf, -numpy.inf, numpy.nan, -0.0, 1e-7], "f2"), numpy.eye(2) > 0, numpy.zeros((0, 3))]
    job = stored([{"a": array} for array in arrays])

    def described(array: Any) -> Any:
        return array.dtype, array.shape, array.tobytes()

    assert [described(value["a"]) for _, value in job.iter_results()] == list(map(described, arrays))
    printed = subprocess.check_output(["gossipctl", "run", "results", "job", "--results=out"]).splitlines()
    lists = repr([{"a": array.tolist()} for array in arrays])
    assert repr(job.results()) == repr(list(map(json.loads, printed))) == lists


def test_the_rows_of_a_batch_are_stored_in_binary() -> None:
    job = gossip_rs.Job.create("job", items=range(8), results="out")
    job.worker(batch=8)(lambda batch: numpy.full((len(batch), 1000), 0.1, ">f4")).run()
    assert sum(file.stat().st_size for file in Path("out").glob("*/*")) < 8 * 4 * 1100
    assert job.results() == [[float(numpy.float32(0.1))] * 1000] * 8


def test_a_generator_may_reuse_its_array() -> None:
    job = gossip_rs.Job.create("job", items=range(4), results="out")

    @job.worker(batch=4)
    def fill(batch):
        buffer = numpy.zeros(1)
        for item in batch:
            buffer[0] = item
            yield {"vector": buffer}

    fill.run()
    assert job.results() == [{"vector": [item]} for item in range(4)]


def test_a_frozen_dictionary_is_an_item_and_a_result() -> None:
    job = gossip_rs.Job.create("job", items=[frozendict(a=1)], results="out")
    job.worker()(lambda item: frozendict({2: item})).run()
    assert job.results() == [{2: {"a": 1}}]


def test_keys_masks_and_groups_are_kept() -> None:
    same = [{1: "a", "1": "b", None: {(2, (3,)): 2**70}}, {"$array": [1]}, '{"$array":', {"$pairs": []}]
    job = stored([*same, numpy.ma.masked_equal([1, 2], 2), itertools.groupby("aab")])
    assert job.results() == [*same, [1, None], [["a", ["a", "a"]], ["b", ["b"]]]]


def test_the_keys_of_a_result_become_strings_only_on_request(capfd: pytest.CaptureFixture[str]) -> None:
    job = stored([{200: 2, 500: 1}])
    assert job.results() == [{200: 2, 500: 1}]
    assert job.results(string_keys=True) == [{"200": 2, "500": 1}]
    assert "warning" not in capfd.readouterr().err


def test_the_keys_of_an_item_become_strings_with_a_warning(capfd: pytest.CaptureFixture[str]) -> None:
    job = gossip_rs.Job.create("job", items=[{"weights": {0: 1, 1: 5}}], results="out")
    job.worker()(lambda item: item["weights"]["1"]).run()
    assert job.results() == [5]
    assert "gets them as strings" in capfd.readouterr().err


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ([0, 1], "2 results for 4 items"),
        ("abcd", "not str"),
        (dict.fromkeys(range(4)), "not dict"),
        (None, "not NoneType"),
    ],
)
def test_a_wrong_shape_stops_the_work_without_halving(value: Any, cause: str) -> None:
    job = gossip_rs.Job.create("job", items=range(4), results="out")
    with pytest.raises(gossip_rs.Incomplete, match=cause):
        job.worker(batch=4)(lambda _: value).run()
    assert job.failed() == [] and list(job.iter_results(partial=True)) == []


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ({"a": {1}}, "type set"),
        (numpy.zeros(1, "datetime64[ns]"), "datetime64"),
        (numpy.zeros(1, [("width", "i4")]), "width"),
    ],
)
def test_a_value_that_cannot_be_stored_fails_only_its_item(value: Any, cause: str) -> None:
    job = gossip_rs.Job.create("job", items=range(4), results="out")
    with pytest.raises(gossip_rs.Incomplete, match=f"1 failed.*{cause}"):
        job.worker(batch=4, tries=1)(lambda batch: [item or value for item in batch]).run()
    assert job.results(partial=True) == [None, 1, 2, 3]


def test_lazy_values_do_their_work_even_if_they_are_discarded() -> None:
    async def make(name: str) -> None:
        os.mkdir(name)

    async def stream() -> AsyncIterator[Any]:
        yield make("stream")

    class Progress:
        def __iter__(self) -> Iterator[None]:
            return map(os.mkdir, ["iterable"])

    def closed_file_and_cycle() -> list[Any]:
        with open("finished", "w") as file:
            values: list[Any] = [file]
        values.append(values)
        return values

    forms: dict[str, Callable[[ThreadPool], Any]] = {
        "iterator": lambda _: itertools.chain(map(os.mkdir, ["iterator"])),
        "iterable": lambda _: Progress(),
        "nested": lambda _: {"a": [make("nested")]},
        "frozen": lambda _: frozendict(a=make("frozen")),
        "stream": lambda _: stream(),
        "pool": lambda pool: pool.apply_async(os.system, ["sleep 0.2; mkdir pool"]),
        "finished": lambda _: closed_file_and_cycle(),
    }
    gossip_rs.Job.create("job", items=list(forms)).worker(setup=ThreadPool)(lambda pool, name: forms[name](pool)).run()
    assert sorted(os.listdir()) == sorted(forms)


def test_a_used_up_resource_counts_as_finished_with_a_warning(capfd: pytest.CaptureFixture[str]) -> None:
    class Response:
        def __iter__(self) -> Iterator[bytes]:
            raise RuntimeError("the content was already read")

        def close(self) -> None:
            pass

    gossip_rs.Job.create("job", items=range(1)).worker(tries=1)(lambda _: Response()).run()
    assert "counts as finished" in capfd.readouterr().err


def test_setup_and_all_items_share_an_event_loop(method: Method) -> None:
    async def connect() -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    job = gossip_rs.Job.create("job", items=range(3), results="out")

    @job.worker(setup=connect, start=method)
    async def is_same(loop: asyncio.AbstractEventLoop, _: int) -> bool:
        return loop is asyncio.get_running_loop()

    is_same.run()
    assert job.results() == [True] * 3
