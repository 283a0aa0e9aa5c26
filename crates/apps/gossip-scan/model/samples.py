"""Reads the features of candidates, and attaches their labels. README.md describes the sources."""

import csv
import hashlib
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

# The first columns: project, path, line, and the value's first and last column.
POSITION = 5
# The lowest and the highest score follow, and then the features.
FEATURES = POSITION + 2
# CredData labels these as true, but they are not secrets by themselves. Training ignores them.
NEUTRAL = {"UUID", "Nonce", "Salt", "AWS S3 Bucket", "Tencent WeChat API App ID"}
SECRET_LABELS = {"true", "real", "synthetic secret"}
# A project with more secrets than this, or ten times as many other samples, is weighted down.
TYPICAL_PROJECT = 60
# Samples that agree in this many leading features are taken to have the same value.
VALUE_STATISTICS = 25

Row = list[str]


@dataclass
class Sample:
    project: str
    path: str
    line: int
    label: str
    features: list[float]
    bounds: tuple[int, int]
    weight: float = 1.0

    @property
    def is_secret(self) -> bool:
        return self.label in SECRET_LABELS


def short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]


@cache
def true_labels(file: Path) -> dict[tuple[str, int], list[dict[str, str]]]:
    """CredData's true labels for one repository, by file id and line."""
    labels = defaultdict(list)
    with file.open() as lines:
        for row in csv.DictReader(lines):
            if row["GroundTruth"] == "T":
                for line in range(int(row["LineStart"]), int(row["LineEnd"]) + 1):
                    labels[row["FileID"], line].append(row)
    return labels


def creddata_label(meta: Path, row: Row) -> str:
    """`true` or `false`, or `unclear` if only something else on the line is a secret."""
    project, path, line, start, end = row[:POSITION]
    labels = true_labels(meta / f"{Path(project).name}.csv").get((short_hash(path), int(line)), [])
    for entry in labels:
        first = int(entry["ValueStart"] or 0)
        last = int(entry["ValueEnd"] or -1)
        overlaps = first < int(end) and (int(start) < last or last <= first)
        if overlaps and entry["LineStart"] == entry["LineEnd"] and set(entry["Category"].split(":")) - NEUTRAL:
            return "true"
    return "unclear" if labels else "false"


def position_id(row: Row) -> str:
    project, path, line, start, end = row[:POSITION]
    return short_hash(f"{Path(project).name}/{path}:{line}:{start}-{end}")


@cache
def model_labels() -> dict[str, str]:
    """The labels in labels.txt, by position."""
    lines = Path(__file__).with_name("labels.txt").read_text().splitlines()
    return {position: label for label, *positions in map(str.split, lines) for position in positions}


def feature_names(file: Path) -> list[str]:
    with file.open() as lines:
        return next(lines).rstrip("\n").split("\t")[FEATURES:]


def read(file: Path, label: Callable[[Row], str]) -> Iterator[Sample]:
    for line in file.read_text().split("\n")[1:-1]:
        row = line.split("\t")
        features = [float(value) for value in row[FEATURES:]]
        bounds = int(row[POSITION]), int(row[POSITION + 1])
        yield Sample(Path(row[0]).name, row[1], int(row[2]), label(row), features, bounds)


def balance(samples: Iterator[Sample]) -> list[Sample]:
    """Lowers the weight of large projects, and of values that a project repeats."""
    kept = [sample for sample in samples if sample.label != "unclear"]
    sizes = Counter((sample.project, sample.is_secret) for sample in kept)
    values = [(sample.project, sample.is_secret, *sample.features[:VALUE_STATISTICS]) for sample in kept]
    repeats = Counter(values)
    for sample, value in zip(kept, values, strict=True):
        typical = TYPICAL_PROJECT * (1 if sample.is_secret else 10)
        sample.weight = min(1.0, (typical / sizes[sample.project, sample.is_secret]) ** 0.4) / repeats[value] ** 0.5
    return kept


def load(data: Path) -> list[Sample]:
    """The samples of all four sources."""
    labels = model_labels()
    packages = balance(read(data / "packages.tsv", lambda row: labels.get(position_id(row), "unlabelled")))
    recent = balance(read(data / "recent.tsv", lambda row: labels.get(position_id(row), "unclear")))
    for name, samples in [("packages", packages), ("recent", recent)]:
        if not any(sample.is_secret for sample in samples):
            raise SystemExit(f"{name}.tsv has no position from labels.txt: check the folders' names and versions")
    labelled = balance(read(data / "labelled.tsv", lambda row: creddata_label(data / "CredData/meta", row)))
    synthetic = read(data / "synthetic.tsv", lambda row: f"synthetic {Path(row[0]).name}")
    return [*labelled, *packages, *recent, *synthetic]
