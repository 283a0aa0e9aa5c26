"""Runs a Python function for every item of a gossip-rs job, on any number of machines.

job = gossip_rs.Job.create("embed", items=paths)

@job.worker(batch=64, processes=4, setup=load_model, start="spawn", reseed=False, version="1")
def embed(model, batch): ...

embed.run()
"""

from ._errors import Error, Incomplete, NoRetry
from ._job import Job, Worker
from ._lock import HeldLock, LockHeld, LockLost, lock
from ._serve import Task, current_task

__all__ = [
    "Error",
    "HeldLock",
    "Incomplete",
    "Job",
    "LockHeld",
    "LockLost",
    "NoRetry",
    "Task",
    "Worker",
    "current_task",
    "lock",
]
