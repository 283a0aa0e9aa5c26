"""A job object stays in its cluster."""

from pathlib import Path

import pytest
from conftest import Cluster

import gossip_rs


def test_a_job_does_not_change_its_namesake_in_another_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = gossip_rs.Job.create("job", items=range(3))
    other = Cluster(1, tmp_path)
    try:
        monkeypatch.setenv("GOSSIP_ENDPOINTS", other.endpoints)
        second = gossip_rs.Job.create("job", items=range(5))
        with pytest.raises(gossip_rs.Error, match="belongs to cluster"):
            first.delete()
        assert second.failed() == []
    finally:
        other.stop()
