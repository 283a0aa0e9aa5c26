"""What a spawned process gets from the script."""

import importlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy
import pytest
from conftest import script_environment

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

SCRIPT = """
import functools, typing, gossip_rs
{definition}
job = gossip_rs.Job.create("job", range(1), results="out")
job.worker(start="spawn")(lambda _: {expression}).run()
print(job.results()[0])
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


@pytest.mark.parametrize(
    ("definition", "expression", "expected"),
    [
        ("GONE = sentinel('GONE', repr='?'); table = [GONE]", "f'{GONE} {table[0] is GONE}'", "? True"),
        (
            "@functools.cache\ndef fib(n): return n if n < 2 else fib(n - 1) + fib(n - 2)",
            "fib(80)",
            "23416728348467685",
        ),
        ("half = functools.lru_cache(7)(lambda n: n / 2)", "[half(1), half.cache_info().maxsize]", "[0.5, 7]"),
        ("type Pair[T] = tuple[T, T]\ndef first(pair: Pair[int]): return pair[0]", "first((3, 4))", "3"),
        ("Id = typing.NewType('Id', int)", "[Id(5), Id.__supertype__ is int]", "[5, True]"),
        ("P = typing.ParamSpec('P')\ndef call(f: typing.Callable[P, int]): return f()", "call(int)", "0"),
    ],
)
def test_what_a_script_defines_is_copied(definition: str, expression: str, expected: str) -> None:
    script = SCRIPT.format(definition=definition, expression=expression)
    output = subprocess.check_output([sys.executable, "-c", script], env=script_environment(), text=True)
    assert output.strip() == expected


def test_a_sentinel_of_a_module_is_not_copied(import_source: Callable[[str], Any]) -> None:
    prices = import_source("GONE = sentinel('GONE')")
    gone = prices.GONE
    assert spawned(lambda _: gone is prices.GONE)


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
