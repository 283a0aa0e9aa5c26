"""Runs one container of a pod in Docker, with the arguments, variables and volumes that the API server holds for it.

Usage: pod.py FOLDER NETWORK POD CONTAINER [arguments of docker run]
Volumes are folders below FOLDER. This stands in for the kubelet, and fails on a kind of volume or variable that it lacks.
"""

import base64
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def kubectl(*arguments: str) -> str:
    return subprocess.run(["kubectl", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def get(kind: str, name: str) -> Json:
    found: Json = json.loads(kubectl("get", kind, name, "--output=json"))
    return found


def files_of(source: Json, pod: Json) -> dict[str, bytes]:
    """The files of a volume, or of one source of a projected volume."""
    match source:
        case {"emptyDir": _}:
            return {}
        case {"configMap": {"name": name}}:
            return {key: text.encode() for key, text in get("configmap", name)["data"].items()}
        case {"secret": secret}:
            data = get("secret", secret.get("secretName") or secret["name"])["data"]
            items = secret.get("items") or [{"key": key, "path": key} for key in data]
            return {item["path"]: base64.b64decode(data[item["key"]]) for item in items}
        case {"serviceAccountToken": {"audience": audience, "path": path}}:
            account = pod["spec"]["serviceAccountName"]
            return {path: kubectl("create", "token", account, "--audience", audience).encode()}
        case {"projected": {"sources": sources}}:
            return {path: content for part in sources for path, content in files_of(part, pod).items()}
    sys.exit(f"unsupported volume: {source}")


def prepare_volume(volume: Json, pod: Json, parent: Path) -> Path:
    if claim := volume.get("persistentVolumeClaim"):
        folder = parent / str(get("pvc", claim["claimName"])["metadata"]["name"])
        (folder / "lost+found").mkdir(parents=True, exist_ok=True)
    else:
        folder = Path(tempfile.mkdtemp(dir=parent))
        for name, content in files_of(volume, pod).items():
            (folder / name).write_bytes(content)
    # In place of fsGroup, which would need root.
    folder.chmod(0o777)
    return folder


def value_of(variable: Json, pod: Json) -> str:
    match variable:
        case {"value": value}:
            return str(value)
        case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
            return str(pod["metadata"]["name"])
    sys.exit(f"unsupported variable: {variable}")


def main() -> None:
    folder, network, pod_name, container_name, *overrides = sys.argv[1:]
    pod = get("pod", pod_name)
    spec = pod["spec"]
    [container] = [
        each for each in spec.get("initContainers", []) + spec["containers"] if each["name"] == container_name
    ]
    user = spec["securityContext"]
    options = [f"--network={network}", f"--label={network}", "--dns=127.0.0.1", "--cap-drop=ALL"]
    options += [f"--user={user['runAsUser']}:{user['runAsGroup']}"]
    if container["securityContext"]["readOnlyRootFilesystem"]:
        options.append("--read-only")
    if service := spec.get("subdomain"):
        selector = get("service", service)["spec"]["selector"]
        if selector.items() <= pod["metadata"]["labels"].items():
            options.append(f"--network-alias={spec['hostname']}.{service}.{pod['metadata']['namespace']}.svc")
    options += [f"--env={variable['name']}={value_of(variable, pod)}" for variable in container["env"]]
    volumes = {volume["name"]: volume for volume in spec["volumes"]}
    for mount in container["volumeMounts"]:
        source = prepare_volume(volumes[mount["name"]], pod, Path(folder))
        options.append(f"--volume={source}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
    os.execvp("docker", ["docker", "run", *options, *overrides, container["image"], *container["args"]])


if __name__ == "__main__":
    main()
