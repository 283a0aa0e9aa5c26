"""Runs the pods of a namespace as local processes, and reports their status as a kubelet would.

Usage: kubelet.py FOLDER SERVER CA_FILE TOKEN_FILE
The node with ordinal N listens on 127.0.77.(N + 1). Volumes and logs are below FOLDER. Faults:
  the image tag "missing"    no container starts
  the image tag "crashing"   gossip-worker exits at once
  the file FOLDER/down/POD   the pod's process is stopped, and does not start again
  the file FOLDER/lost/POD   the same, but its status no longer changes, as after the failure of its machine
For each deleted pod, FOLDER/deleted gets a line with its name and the number of nodes that still run.
"""

import base64
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

Json = dict[str, Any]

FOLDER, SERVER, CA_FILE, TOKEN_FILE = Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3]), Path(sys.argv[4])
OPENER = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=CA_FILE))
)


def api(method: str, path: str, body: Json | None = None) -> Json:
    headers = {
        "Authorization": f"Bearer {TOKEN_FILE.read_text().strip()}",
        "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
    }
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{SERVER}/api/v1/namespaces/test/{path}", data, headers, method=method)
    response: Json = json.load(OPENER.open(request, timeout=10))
    return response


def address_of(ordinal: str) -> str:
    return f"127.0.77.{int(ordinal) + 1}"


class MissingFileError(Exception):
    """A Secret lacks a file that a volume names, so the pod has to wait."""


def copy_secret(name: str, items: list[Json], folder: Path) -> None:
    data = api("GET", f"secrets/{name}").get("data", {})
    for item in items:
        if item["key"] not in data:
            raise MissingFileError
        (folder / item["path"]).write_bytes(base64.b64decode(data[item["key"]]))


class Pod:
    def __init__(self, pod: Json) -> None:
        self.name: str = pod["metadata"]["name"]
        self.spec: Json = pod["spec"]
        [self.container] = self.spec["containers"]
        self.is_node = "subdomain" in self.spec
        self.address = address_of(self.name.rpartition("-")[2]) if self.is_node else "127.0.0.1"
        self.process: subprocess.Popen[bytes] | None = None
        self.reported: tuple[str, bool] | None = None

    def prepare(self, volume: Json) -> Path:
        claim = volume.get("persistentVolumeClaim", {}).get("claimName")
        folder: Path = FOLDER / "volumes" / (claim or f"{self.name}-{volume['name']}")
        folder.mkdir(parents=True, exist_ok=True)
        if claim:
            # As with WaitForFirstConsumer.
            api("PATCH", f"persistentvolumeclaims/{claim}/status", {"status": {"phase": "Bound"}})
        if secret := volume.get("secret"):
            copy_secret(secret["secretName"], secret["items"], folder)
        for source in volume.get("projected", {}).get("sources", []):
            match source:
                case {"secret": {"name": name, "items": items}}:
                    copy_secret(name, items, folder)
                case {"serviceAccountToken": {"path": path}}:
                    token = api("POST", f"serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
                    (folder / path).write_text(token["status"]["token"])
                case {"configMap": {"name": "kube-root-ca.crt"}}:
                    (folder / "ca.crt").write_text(CA_FILE.read_text())
                case _:
                    sys.exit(f"unsupported volume: {source}")
        return folder

    def start(self) -> None:
        volumes = {volume["name"]: self.prepare(volume) for volume in self.spec["volumes"]}
        mounts = {mount["mountPath"]: str(volumes[mount["name"]]) for mount in self.container["volumeMounts"]}

        def local(text: str) -> str:
            text = re.sub(r"[\w-]+-(\d)\.[\w-]+\.test\.svc", lambda host: address_of(host[1]), text)
            text = re.sub(f"(?<![\\w/])({'|'.join(mounts)})\\b", lambda path: mounts[path[1]], text)
            return text.replace("0.0.0.0", self.address)

        server = urlsplit(SERVER)
        # The only reference is to the pod's name. The API server omits an empty value.
        env = {
            each["name"]: self.name if "valueFrom" in each else local(each.get("value", ""))
            for each in self.container.get("env", [])
        }
        env |= {"KUBERNETES_SERVICE_HOST": str(server.hostname), "KUBERNETES_SERVICE_PORT": str(server.port)}
        args = [local(argument) for argument in self.container["args"]]
        if self.container["image"].endswith(":crashing") and args == ["gossip-worker"]:
            args = ["false"]
        with (FOLDER / f"{self.name}.log").open("a") as log:
            self.process = subprocess.Popen(args, env=env | {"PATH": os.environ["PATH"]}, stdout=log, stderr=log)

    def runs(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()

    def is_ready(self) -> bool:
        if self.runs() and (probe := self.container.get("readinessProbe")):
            try:
                OPENER.open(f"http://{self.address}:7080{probe['httpGet']['path']}", timeout=1).close()
            except OSError:
                return False
        return self.runs()

    def update(self) -> None:
        lost = (FOLDER / "lost" / self.name).exists()
        if lost or (FOLDER / "down" / self.name).exists():
            self.stop()
            self.process = None
        elif self.container["image"].endswith(":missing"):
            return
        elif not self.process:
            try:
                self.start()
            except MissingFileError:
                return
        phase = "Running"
        if not self.is_node and self.process and not self.runs():
            phase = "Failed" if self.process.returncode else "Succeeded"
        ready = self.is_ready()
        if not lost and self.reported != (phase, ready):
            # Eight seconds ago, which shortens minReadySeconds.
            since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 8))
            condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": since}
            status = {"phase": phase, "podIP": self.address, "conditions": [condition]}
            api("PATCH", f"pods/{self.name}/status", {"status": status})
            self.reported = (phase, ready)


def update_all(pods: dict[str, Pod]) -> None:
    listed = {pod["metadata"]["uid"]: pod for pod in api("GET", "pods")["items"]}
    for uid in pods.keys() - listed.keys():
        deleted = pods.pop(uid)
        deleted.stop()
        if deleted.is_node:
            with (FOLDER / "deleted").open("a") as log:
                print(deleted.name, sum(pod.is_node and pod.runs() for pod in pods.values()), file=log)
    for uid, pod in listed.items():
        pods.setdefault(uid, Pod(pod)).update()


def main() -> None:
    pods: dict[str, Pod] = {}
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    try:
        while True:
            try:
                update_all(pods)
            except OSError as error:
                # A pod may be deleted between two calls.
                print(error, flush=True)
            time.sleep(0.3)
    finally:
        for pod in pods.values():
            pod.stop()


if __name__ == "__main__":
    main()
