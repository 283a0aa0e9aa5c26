"""A worker on stock gRPC stubs. Usage: worker.py RUN WORKER. See docs/use/own-client.md."""

import math
import os
import sys
import threading
import time
import uuid
from pathlib import Path
from typing import Any

import grpc
from google.rpc.error_details_pb2 import ErrorInfo  # type: ignore[import-untyped]
from gossip.v1 import common_pb2, runs_pb2, shards_pb2
from gossip.v1.runs_pb2_grpc import RunServiceStub as Runs
from gossip.v1.shards_pb2_grpc import ShardServiceStub as Shards
from grpc_status import rpc_status

LEASE_MS = 10_000
# The lease without the drift margin of 10 %.
USABLE_SECONDS = 0.9 * LEASE_MS / 1000
ATTEMPT_SECONDS = 2
# The worker gives up on its cluster if it reaches only another one for this long.
GONE_SECONDS = 5
# An error without a reason is a timeout or a broken connection.
TRANSIENT = {"", "NOT_LEADER", "OVERLOADED", "LEADERSHIP_LOST", "TIMEOUT", "READ_UNCONFIRMED", "STOPPING"}
LEASE_LOST = {"FENCE_MISMATCH", "LEASE_EXPIRED", "SHARD_TERMINAL", "SHARD_PARKED"}

KEYS = [b"%03d" % number for number in range(200)]


def process(key: bytes, fence: int) -> None:
    """Replace this and KEYS with your own work. Pass the fence to your storage."""
    print(key.decode(), fence, flush=True)
    time.sleep(0.05)


class CallError(Exception):
    def __init__(self, reason: str, message: str) -> None:
        super().__init__(f"{reason}: {message}" if reason else message)
        self.reason = reason


def info_of(error: Any) -> Any:
    status = rpc_status.from_call(error)
    info = ErrorInfo()
    for detail in status.details if status else []:
        detail.Unpack(info)
    return info


def cluster_of(response: Any) -> str:
    """The identity of the cluster that has responded. An error has it among its trailers."""
    metadata = dict([*(response.initial_metadata() or []), *(response.trailing_metadata() or [])])
    return str(metadata.get("gossip-cluster", ""))


def connect(address: str) -> grpc.Channel:
    backoff = ("grpc.max_reconnect_backoff_ms", 1000)
    if not os.getenv("GOSSIP_TLS_CA"):
        return grpc.insecure_channel(address, [backoff])
    files = [Path(os.environ[f"GOSSIP_TLS_{name}"]).read_bytes() for name in ("CA", "KEY", "CERT")]
    server_name = ("grpc.ssl_target_name_override", "node.gossip")
    return grpc.secure_channel(address, grpc.ssl_channel_credentials(*files), [backoff, server_name])


class Client:
    def __init__(self, run: str) -> None:
        self.run = run
        self.channels = [connect(address) for address in os.environ["GOSSIP_ENDPOINTS"].split(",")]
        self.current = 0
        self.cluster = ""

    def call(self, stub: type, method: str, request: Any, deadline: float = math.inf) -> Any:
        """Tries one node after another, with the same op id, until the call is answered or the deadline has passed."""
        request.tenant = os.getenv("GOSSIP_TENANT", "default")
        request.run = self.run
        if hasattr(request, "op_id"):
            request.op_id = uuid.uuid4().hex
        timeout = ATTEMPT_SECONDS + getattr(request, "wait_ms", 0) / 1000
        gone_at = math.inf
        while True:
            node = self.current
            send = getattr(stub(self.channels[node]), method)
            # A node of another cluster rejects a request that names this one.
            metadata = [("gossip-forward", "1")] + ([("gossip-cluster", self.cluster)] if self.cluster else [])
            try:
                response, call = send.with_call(request, timeout=timeout, metadata=metadata)
                self.cluster = cluster_of(call) or self.cluster
                return response
            except grpc.RpcError as error:
                info = info_of(error)
                failure = CallError(info.reason, error.details() or "")
                if info.reason != "CLUSTER_MISMATCH":
                    if info.reason not in TRANSIENT or time.monotonic() >= deadline:
                        raise failure from error
                    gone_at = math.inf if cluster_of(error) else gone_at
                elif time.monotonic() < gone_at:
                    gone_at = min(gone_at, time.monotonic() + GONE_SECONDS)
                elif "restored" in info.metadata:
                    self.cluster = cluster_of(error)
                else:
                    raise failure from error
            self.current = (node + 1) % len(self.channels)
            time.sleep(0.1)


class Holder:
    def __init__(self, client: Client, grant: shards_pb2.GrantResponse) -> None:
        self.client = client
        self.grant = grant
        self.valid_until = 0.0
        self.ended = threading.Event()

    def renew(self) -> None:
        # Read the clock before the first attempt, because a retry may return that attempt's response.
        sent = time.monotonic()
        self.client.call(Shards, "Renew", shards_pb2.RenewRequest(lease=self.grant.lease, lease_ms=LEASE_MS))
        self.valid_until = sent + USABLE_SECONDS

    def keep_renewing(self) -> None:
        try:
            while not self.ended.wait(USABLE_SECONDS / 3):
                self.renew()
        except CallError:
            self.valid_until = 0.0

    def needs(self, key: bytes) -> bool:
        bounds = self.grant.range
        is_done = self.grant.HasField("cursor") and key <= self.grant.cursor.key
        return not is_done and bounds.start <= key and (not bounds.end or key < bounds.end)

    def work(self) -> None:
        lease = self.grant.lease
        # The claim may have been queued, so the age of its lease is unknown.
        self.renew()
        threading.Thread(target=self.keep_renewing, daemon=True).start()
        for key in filter(self.needs, KEYS):
            if time.monotonic() >= self.valid_until:
                raise CallError("LEASE_EXPIRED", "the lease was not renewed in time")
            process(key, lease.fence + self.grant.fence_offset)
            checkpoint = shards_pb2.CheckpointRequest(lease=lease, cursor=common_pb2.Cursor(key=key))
            self.client.call(Shards, "Checkpoint", checkpoint)
        self.client.call(Shards, "Complete", shards_pb2.CompleteRequest(lease=lease))


def work_on_next_shard(client: Client, worker: str) -> None:
    try:
        grant = client.call(Shards, "Claim", shards_pb2.ClaimRequest(worker=worker, lease_ms=LEASE_MS, wait_ms=2000))
    except CallError as error:
        if error.reason != "NO_SHARD_FREE":
            raise
        client.call(Runs, "CompleteRun", runs_pb2.CompleteRunRequest())
        return
    holder = Holder(client, grant)
    try:
        holder.work()
    except CallError as error:
        print(f"left {grant.lease.shard}: {error}", file=sys.stderr)
        # Leases do not age during an outage, so this one may still be live.
        client.call(Shards, "Release", shards_pb2.ReleaseRequest(lease=grant.lease))
        raise
    finally:
        holder.ended.set()


def main(run: str, worker: str) -> None:
    client = Client(run)
    # The deadline reports a wrong address. Later calls wait for the end of an outage.
    found = client.call(Runs, "GetRun", runs_pb2.GetRunRequest(), time.monotonic() + 10)
    if found.run.metadata.startswith(b'{"gossip_job":'):
        sys.exit(f"{run} is a job: use `gossipctl work`")
    while True:
        try:
            work_on_next_shard(client, worker)
        except CallError as error:
            if error.reason == "RUN_ENDED":
                return
            if error.reason != "RUN_UNFINISHED" and error.reason not in LEASE_LOST:
                raise


if __name__ == "__main__":
    if len(sys.argv) != 3 or not os.getenv("GOSSIP_ENDPOINTS"):
        sys.exit("usage: GOSSIP_ENDPOINTS=HOST:PORT,... worker.py RUN WORKER")
    try:
        main(sys.argv[1], sys.argv[2])
    except CallError as failure:
        sys.exit(str(failure))
