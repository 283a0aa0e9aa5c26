"""A program for version 0.3.0 gives the same result today, or says what to change."""

import importlib.util
import subprocess
import sys

import pytest
import released_programs
from conftest import script_environment

# A program whose name starts with one of these needs that library. `packaging/test` installs them.
LIBRARIES = ["joblib", "pandas", "requests", "sklearn", "sqlalchemy", "tqdm"]

# The table in docs/operate/upgrade.md: a part of the message without the change, and the change.
CHANGES = {
    "generator_per_item": ("reseed=False", "reseed=False"),
    "generator_in_setup": ("reseed=False", "reseed=False"),
    "sklearn_clone": ("reseed=False", "reseed=False"),
    "result_with_integer_keys": ("string_keys=True", "string_keys=True"),
    "pandas_means": ("without losing its labels", "tolist=True"),
    "batch_without_one_result": ("the work has stopped", "batch=1"),
}

WARNINGS = {
    "item_with_integer_keys": "gets them as strings",
    "log_of_setup": "overwritten lines of the log",
    "log_per_slot_with_crash": "overwritten lines of the log",
    "pandas_batch_by_position": "read by position",
    "pandas_filtered_column": "without its row numbers",
    "requests_consumed_response": "counts as finished",
}


def run(name: str, *change: str) -> subprocess.CompletedProcess[str]:
    library = name.partition("_")[0]
    if library in LIBRARIES and importlib.util.find_spec(library) is None:
        pytest.skip(f"{library} is not installed")
    command = [sys.executable, released_programs.__file__, name, *change]
    return subprocess.run(command, env=script_environment(), capture_output=True, text=True, timeout=300, check=False)


@pytest.mark.parametrize("name", released_programs.PROGRAMS)
def test_a_program_gives_its_old_result(name: str) -> None:
    ended = run(name, CHANGES[name][1]) if name in CHANGES else run(name)
    assert ended.returncode == 0, ended.stderr
    if name in WARNINGS:
        assert WARNINGS[name] in ended.stderr
    else:
        assert "gossip_rs: warning" not in ended.stderr


@pytest.mark.parametrize("name", CHANGES)
def test_a_program_that_needs_a_change_is_told(name: str) -> None:
    ended = run(name)
    assert ended.returncode != 0
    assert CHANGES[name][0] in ended.stderr
