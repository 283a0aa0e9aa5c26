#!/usr/bin/env python3
"""Trains the model that scores values under suspicious names. README.md describes the steps."""

import argparse
import csv
import hashlib
import math
import re
import textwrap
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent

# CredData labels these as true, but they are not secrets by themselves. Training ignores them.
NEUTRAL = {"UUID", "Nonce", "Salt", "AWS S3 Bucket", "Tencent WeChat API App ID"}
# Monotonic constraints: a higher value of these features must not lower (INCREASING) or raise (DECREASING) the score.
INCREASING = {"relative_entropy", "classes", "digits_before_letters", "name_ends_password", "name_ends_secret"}
INCREASING |= {"name_ends_credential", "name_ends_token", "name_secret", "name_service"}
INCREASING |= {"generated", "name_for_secret"}
DECREASING = {"value_placeholder", "value_fake", "template", "truncated", "name_public", "name_other_meaning"}
DECREASING |= {"variable", "password_hash"}
# A project with more samples of one class than this is weighted down, so that it cannot dominate.
TYPICAL_PROJECT = 60
# Samples that agree in this many leading features are taken to have the same value.
VALUE_STATISTICS = 25
CLEAN_WEIGHT = 0.4
SYNTHETIC_WEIGHT = 0.16
# Relative to synthetic secrets. Synthetic placeholders resemble weak passwords that are labelled true.
PLACEHOLDER_WEIGHT = 0.25
FOLDS = 5
TREES = 600
PARAMETERS: dict[str, Any] = {
    "objective": "binary",
    "learning_rate": 0.06,
    "num_leaves": 24,
    "max_depth": 9,
    "min_data_in_leaf": 20,
    "lambda_l2": 2,
    "max_bin": 63,
    "feature_fraction_bynode": 0.3,
    # The labels of similar values often disagree. Random thresholds keep the trees from fitting that noise.
    "extra_trees": True,
    "deterministic": True,
    "force_row_wise": True,
    "num_threads": 1,
    "seed": 0,
    "verbose": -1,
}


@dataclass
class Sample:
    project: str
    path: str
    line: int
    is_secret: bool
    weight: float
    features: list[float]


def write_triples(folders: list[Path]) -> None:
    """Lists the letter triples that occur in several widespread words."""
    projects: Counter[bytes] = Counter()
    for folder in folders:
        files = (file for file in folder.rglob("*") if file.suffix in {".py", ".go", ".rs", ".md"} and file.is_file())
        words = {word for file in files for word in re.findall(rb"\b[A-Za-z][a-z]{2,15}\b", file.read_bytes()[:50_000])}
        projects.update({word.lower() for word in words})
    widespread = [word.decode() for word, count in projects.items() if count >= 5]
    triples = Counter(word[at : at + 3] for word in widespread for at in range(len(word) - 2))
    common = sorted(triple for triple, count in triples.items() if count >= 2)
    (HERE / "triples.txt").write_text(textwrap.fill(" ".join(common), 120) + "\n")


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


def label(meta: Path, row: list[str]) -> bool | None:
    """Whether CredData says that a candidate is a secret. None if it should be left out."""
    project, path, line, start, end = row[:5]
    file_id = hashlib.sha256(path.encode()).hexdigest()[:8]
    labels = true_labels(meta / f"{Path(project).name}.csv").get((file_id, int(line)), [])
    for entry in labels:
        first = int(entry["ValueStart"] or 0)
        last = int(entry["ValueEnd"] or -1)
        overlaps = first < int(end) and (int(start) < last or last <= first)
        if overlaps and entry["LineStart"] == entry["LineEnd"] and set(entry["Category"].split(":")) - NEUTRAL:
            return True
    return None if labels else False


def read_samples(file: Path, classify: Callable[[list[str]], bool | None], weight: float) -> Iterator[Sample]:
    for line in file.read_text().split("\n")[1:-1]:
        row = line.split("\t")
        is_secret = classify(row)
        if is_secret is not None:
            yield Sample(row[0], row[1], int(row[2]), is_secret, weight, [float(value) for value in row[6:]])


def balance(samples: list[Sample]) -> list[Sample]:
    """Lowers the weight of large projects, and of values that a project repeats."""
    sizes = Counter((sample.project, sample.is_secret) for sample in samples)
    values = [(sample.project, sample.is_secret, *sample.features[:VALUE_STATISTICS]) for sample in samples]
    repeats = Counter(values)
    for sample, value in zip(samples, values, strict=True):
        typical = TYPICAL_PROJECT * (1 if sample.is_secret else 10)
        sample.weight *= min(1.0, (typical / sizes[sample.project, sample.is_secret]) ** 0.4) / repeats[value] ** 0.5
    return samples


def fit(samples: list[Sample], names: list[str]) -> Any:  # noqa: ANN401 (LightGBM may be absent when this file is checked)
    import lightgbm  # type: ignore[import-not-found,unused-ignore]
    import numpy  # type: ignore[import-not-found,unused-ignore]

    data = lightgbm.Dataset(
        numpy.array([sample.features for sample in samples]),
        label=[int(sample.is_secret) for sample in samples],
        weight=[sample.weight for sample in samples],
    )
    constraints = [(name in INCREASING) - (name in DECREASING) for name in names]
    return lightgbm.train(PARAMETERS | {"monotone_constraints": constraints}, data, TREES)


def preorder(node: dict[str, Any]) -> str:
    if "leaf_value" in node:
        return str(round(node["leaf_value"] * 1000))
    # Features are multiples of 1/64, so rounding the threshold down does not change the split.
    threshold = math.floor(node["threshold"] * 64)
    return f"{node['split_feature']}:{threshold} {preorder(node['left_child'])} {preorder(node['right_child'])}"


def write_trees(samples: list[Sample], names: list[str]) -> None:
    trees = [preorder(tree["tree_structure"]) for tree in fit(samples, names).dump_model()["tree_info"]]
    (HERE / "trees.txt").write_text("\n".join([" ".join(names), *trees]) + "\n")


def fold(project: str) -> int:
    return hashlib.sha256(Path(project).name.encode()).digest()[0] % FOLDS


def cross_validate(labelled: list[Sample], clean: list[Sample], synthetic: list[Sample], names: list[str]) -> None:
    """Prints the results by threshold. Each project is scored by a model that was trained without it."""
    scored: list[tuple[float, Sample]] = []
    for held in range(FOLDS):
        model = fit([sample for sample in labelled + clean if fold(sample.project) != held] + synthetic, names)
        tested = [sample for sample in labelled + clean if fold(sample.project) == held]
        scored += zip(model.predict([sample.features for sample in tested]), tested, strict=True)
    clean_projects = {sample.project for sample in clean}
    print("score\tright\twrong\tin clean code")
    for threshold in range(10, 100, 10):
        lines = {(s.project, s.path, s.line, s.is_secret) for score, s in scored if score * 100 >= threshold}
        right = sum(is_secret for *_, is_secret in lines)
        alarms = sum(project in clean_projects for project, *_ in lines)
        print(threshold, right, len(lines) - right - alarms, alarms, sep="\t")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("triples", help="write triples.txt").add_argument("projects", type=Path, nargs="+")
    trees = commands.add_parser("trees", help="write trees.txt")
    trees.add_argument("--meta", type=Path, required=True, help="CredData's folder of labels")
    for name in ("labelled", "clean", "synthetic"):
        trees.add_argument(f"--{name}", type=Path, required=True, help=f"the features of the {name} files")
    trees.add_argument("--cross-validate", action="store_true", help="also print results by threshold")
    args = parser.parse_args()
    if args.command == "triples":
        write_triples(args.projects)
    else:
        names = args.labelled.read_text().partition("\n")[0].split("\t")[6:]
        labelled = balance(list(read_samples(args.labelled, lambda row: label(args.meta, row), 1.0)))
        clean = balance(list(read_samples(args.clean, lambda _: False, CLEAN_WEIGHT)))
        synthetic = list(read_samples(args.synthetic, lambda row: Path(row[0]).name == "secrets", SYNTHETIC_WEIGHT))
        for sample in synthetic:
            sample.weight *= 1 if sample.is_secret else PLACEHOLDER_WEIGHT
        if args.cross_validate:
            cross_validate(labelled, clean, synthetic, names)
        write_trees(labelled + clean + synthetic, names)


if __name__ == "__main__":
    main()
