"""What a spawned process gets from the script."""

import importlib
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy
import pytest

import gossip_rs

PRICES = """
import gossip_rs
RATES = {}
fee = 0
amount = 1
def load():
    global fee
    fee = 5
    RATES["NOK"] = 11
def plain(_, currency):
    return amount * RATES.get(currency, 1) + fee
job = gossip_rs.Job.create("job", ["NOK"], results="out")
@job.worker(setup=load, start="spawn")
def decorated(_, currency):
    return amount * RATES.get(currency, 1) + fee
def nested_setup():
    def load_here():
        global fee
        fee = 5 * amount
    return job.worker(setup=load_here, start="spawn")(plain)
"""

LAZY_IMPORTS = """
lazy import xml.dom.minidom
lazy import unused_and_missing
lazy from decimal import Decimal
def make():
    return lambda _: [str(Decimal(1) / 2), xml.dom.minidom.parseString("<a/>").firstChild.tagName]
"""


@pytest.fixture
def import_source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], Any]]:
    def load(source: str) -> Any:
        Path("prices.py").write_text(source)
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("prices")

    yield load
    sys.modules.pop("prices", None)


def spawned(function: Callable[..., Any], **options: Any) -> Any:
    job = gossip_rs.Job.create("spawned", range(1), results="out")
    job.worker(start="spawn", **options)(function).run()
    return job.results()[0]


def test_setup_and_the_function_share_their_module(import_source: Callable[[str], Any]) -> None:
    prices = import_source(PRICES)
    prices.amount = 10
    prices.decorated.run()
    assert prices.job.results() == [115]
    prices.job.reset()
    prices.nested_setup().run()
    assert prices.job.results() == [60]


def test_setup_fills_a_variable_that_the_script_has_imported(import_source: Callable[[str], Any]) -> None:
    prices = import_source(PRICES)
    rates = prices.RATES
    assert spawned(lambda *_: rates, setup=prices.load) == {"NOK": 11}


def test_a_module_is_not_imported_without_need(import_source: Callable[[str], Any]) -> None:
    prices = import_source(PRICES + 'job.worker(start="spawn")(lambda _: amount).run()')
    assert prices.job.results() == [1]


def test_a_copied_function_may_use_lazy_imports(import_source: Callable[[str], Any]) -> None:
    assert spawned(import_source(LAZY_IMPORTS).make()) == ["0.5", "a"]


def test_threads_are_limited_unless_the_user_has_set_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(6))
    monkeypatch.delenv("OMP_NUM_THREADS", raising=False)
    monkeypatch.setenv("POLARS_MAX_THREADS", "5")
    environ = os.environ
    assert spawned(lambda _: [environ["OMP_NUM_THREADS"], environ["POLARS_MAX_THREADS"]], processes=2) == ["3", "5"]
    assert "OMP_NUM_THREADS" not in environ


@pytest.mark.parametrize("order", ["C", "F"])
def test_a_read_only_memory_map_is_not_copied(order: Any) -> None:
    numpy.save("table.npy", numpy.zeros((4, 6), order=order))
    table = numpy.load("table.npy", mmap_mode="r")
    views = [table, table.T, table[::-2, 1:], numpy.asarray(table)[2], table[:0]]

    def write_and_read(_: int) -> list[Any]:
        numpy.load("table.npy", mmap_mode="r+")[:] = numpy.arange(24).reshape(4, 6)
        return views

    assert spawned(write_and_read) == [view.tolist() for view in views]


def test_a_memory_map_that_differs_from_its_file_is_copied() -> None:
    Path("data").write_bytes(b"\1")
    replaced = numpy.memmap("data", mode="r")
    Path("data").unlink()
    Path("data").write_bytes(b"\2")
    private = numpy.memmap("data", mode="c")
    private[0] = 3
    assert spawned(lambda _: [replaced, private]) == [[1], [3]]
