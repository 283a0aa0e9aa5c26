"""Jobs near their tenant's quota."""

import json
import os
import subprocess

import pytest

import gossip_rs


def test_create_warns_near_a_quota_and_names_the_remedy(capsys: pytest.CaptureFixture[str]) -> None:
    subprocess.run(["gossipctl", "quota", "set", os.environ["GOSSIP_TENANT"], "--runs=2"], check=True)
    gossip_rs.Job.create("first", items=["a"])
    assert capsys.readouterr().err == ""

    gossip_rs.Job.create("second", items=["a"])
    warning = capsys.readouterr().err
    assert "quota of runs (2 of 2)" in warning
    assert "retain=" in warning


def test_retain_also_applies_to_an_existing_job() -> None:
    for retain, expected_ms in [(None, None), (90.5, 90_500), (None, 90_500), (7 * 86_400, 604_800_000)]:
        gossip_rs.Job.create("job", items=["a"], retain=retain)
        run = json.loads(subprocess.check_output(["gossipctl", "--json", "run", "get", "job"]))
        assert run["retention_ms"] == expected_ms


@pytest.mark.parametrize("retain", [0, -1, float("inf"), float("nan"), "7d", True])
def test_an_invalid_retention_is_refused(retain: float) -> None:
    with pytest.raises(ValueError, match="retain must be a number of seconds"):
        gossip_rs.Job.create("job", items=["a"], retain=retain)
