"""Jobs with pandas, Polars and scikit-learn. Only `packaging/test` runs these, because the libraries are large."""

import importlib
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from test_faults import numbers, until

import gossip_rs

nbclient, nbformat, pandas, polars = map(importlib.import_module, ["nbclient", "nbformat", "pandas", "polars"])

# The plain loop for the expected values also starts the threads of each library before `run()`.
DEFINITIONS = """
import os, signal, time, gossip_rs, numpy, pandas, polars
from sklearn.cluster import KMeans

points = numpy.random.default_rng(1).integers(0, 9, (600, 2))
model = KMeans(3, random_state=1).fit(points)

def analyze(item):
    columns = {"x": points[item:, 0], "y": points[item:, 1]}
    return {
        "counts": pandas.DataFrame(columns)["x"].value_counts().to_dict(),
        "sums": polars.DataFrame(columns).group_by("x").sum().sort("x").to_numpy(),
        "clusters": model.predict(points[item:]),
    }

expected = [analyze(item) for item in range(60)]
job = gossip_rs.Job.create("analyze", range(60), results="out")
"""

# A script begins the job, and a script or a notebook continues it.
WORK = """
@job.worker(batch=4, processes=2, lease=10, start="spawn")
def work(batch):
    while 20 in batch and not os.path.exists("worker-killed"):
        with open("waiting", "w") as file:
            print(os.getpid(), file=file)
        time.sleep(1)
    if 24 in batch and not os.path.exists("process-killed"):
        os.mkdir("process-killed")
        os.kill(os.getpid(), signal.SIGKILL)
    return map(analyze, batch)

work.run()
numpy.testing.assert_equal([value for _, value in job.iter_results()], expected)
"""


def as_script(*cells: str) -> None:
    Path("script.py").write_text("".join(cells))
    subprocess.run([sys.executable, "script.py"], check=True, timeout=300)


def in_kernel(*cells: str) -> None:
    notebook = nbformat.v4.new_notebook(cells=list(map(nbformat.v4.new_code_cell, cells)))
    nbclient.NotebookClient(notebook, timeout=300).execute()


@pytest.mark.parametrize("run", [as_script, in_kernel])
def test_results_equal_a_plain_loop_after_a_killed_worker_and_a_killed_process(run: Any) -> None:
    Path("first.py").write_text(DEFINITIONS + WORK)
    with subprocess.Popen([sys.executable, "first.py"], start_new_session=True) as first:
        try:
            until(lambda: numbers("waiting"))
        finally:
            os.killpg(first.pid, signal.SIGKILL)
    Path("worker-killed").touch()
    run(DEFINITIONS, WORK)
    assert Path("process-killed").exists()


@pytest.mark.parametrize("run", [as_script, in_kernel])
def test_a_fork_reports_its_deadlock_and_runs_other_functions(run: Any) -> None:
    cell = """
import pytest
with pytest.raises(gossip_rs.Error, match="deadlocked"):
    job.worker()(analyze).run()

@job.worker(processes=2)
async def total(item):
    print(item)
    return pandas.Series(range(item)).sum()

total.run()
assert job.results() == [sum(range(item)) for item in range(60)]
"""
    run(DEFINITIONS, cell)


def test_a_table_or_a_series_never_loses_its_labels() -> None:
    job = gossip_rs.Job.create("job", items=["a", "b"], results="out")
    square = {"x": [1, 2], "y": [3, 4]}
    counts = pandas.Series(["a", "b", "b"]).value_counts()
    for refused in (pandas.DataFrame(square), polars.DataFrame(square), counts, pandas.Series([2, 1]).sort_values()):
        with pytest.raises(gossip_rs.Incomplete, match="DataFrame|Series"):
            job.worker(batch=2)(lambda _, value=refused: value).run()
    with pytest.raises(gossip_rs.Incomplete, match="2 failed.*Series"):
        job.worker(tries=1)(lambda _: counts).run()
    for accepted in (counts.sort_index(), pandas.Series([1, 2]), polars.Series([1, 2])):
        job.reset()
        job.worker(batch=2)(lambda _, value=accepted: value).run()
        assert job.results() == [1, 2]


def test_a_series_for_a_batch_is_read_by_position_with_a_warning(capfd: pytest.CaptureFixture[str]) -> None:
    column = pandas.Series([0, 2, 4, 6], index=range(100, 104))
    job = gossip_rs.Job.create("job", items=range(4), results="out")
    job.worker(batch=2)(lambda batch: column.iloc[batch]).run()
    assert job.results() == [0, 2, 4, 6]
    assert "read by position" in capfd.readouterr().err


def test_a_filtered_series_loses_its_row_numbers_with_a_warning(capfd: pytest.CaptureFixture[str]) -> None:
    column = pandas.Series(range(3))
    job = gossip_rs.Job.create("job", items=range(3), results="out")
    job.worker()(lambda item: column[column >= item]).run()
    assert job.results() == [[0, 1, 2], [1, 2], [2]]
    assert "without its row numbers" in capfd.readouterr().err
