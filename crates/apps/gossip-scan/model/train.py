#!/usr/bin/env python3
"""Trains the model that scores values under suspicious names. README.md describes the steps."""

import argparse
import hashlib
import math
import re
import textwrap
from collections import Counter
from pathlib import Path
from typing import Any

from samples import Sample, feature_names, load

HERE = Path(__file__).parent

# The weight of each label, in the strict and in the lenient model.
WEIGHTS = {
    "true": (1.0, 1.0),
    "false": (1.0, 1.0),
    "real": (0.4, 0.3),
    # CredData labels about half of these two kinds as true, so the lenient model learns them only there.
    "weak": (1.0, 0.0),
    "placeholder": (1.0, 0.0),
    "vector": (1.0, 0.04),
    "other": (0.6, 0.2),
    "unlabelled": (0.1, 0.015),
    "synthetic secret": (0.14, 0.015),
    "synthetic harmless": (0.06, 0.015),
}
MODELS = ["strict", "lenient"]
# Monotonic constraints: a higher value of these features must not lower (INCREASING) or raise (DECREASING) the score.
INCREASING = {"relative_entropy", "classes", "digits_before_letters", "name_ends_password", "name_ends_secret"}
INCREASING |= {"name_ends_credential", "name_ends_token", "name_secret", "name_service"}
INCREASING |= {"generated", "name_for_secret"}
DECREASING = {"value_placeholder", "value_fake", "template", "truncated", "name_public", "name_other_meaning"}
DECREASING |= {"variable", "password_hash"}
FOLDS = 5
TREES = 600
PARAMETERS: dict[str, Any] = {
    "objective": "binary",
    "learning_rate": 0.06,
    "num_leaves": 24,
    "max_depth": 9,
    "min_data_in_leaf": 10,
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


def write_words(folders: list[Path]) -> None:
    """Lists the words that occur in at least ten packages."""
    projects: Counter[bytes] = Counter()
    for folder in folders:
        files = (file for file in folder.rglob("*") if file.suffix in {".py", ".go", ".rs", ".md", ".ts"})
        texts = (file.read_bytes()[:50_000] for file in files if file.is_file())
        projects.update({word.lower() for text in texts for word in re.findall(rb"\b[A-Za-z][a-z]{2,13}\b", text)})
    words = sorted(word.decode() for word, count in projects.items() if count >= 10)
    (HERE / "words.txt").write_text(textwrap.fill(" ".join(words), 120) + "\n")


def fit(model: str, samples: list[Sample], names: list[str]) -> Any:  # noqa: ANN401 (LightGBM may be absent when this file is checked)
    import lightgbm  # type: ignore[import-not-found,unused-ignore]
    import numpy  # type: ignore[import-not-found,unused-ignore]

    weights = {label: pair[MODELS.index(model)] for label, pair in WEIGHTS.items()}
    used = [sample for sample in samples if weights[sample.label] > 0]
    data = lightgbm.Dataset(
        numpy.array([sample.features for sample in used]),
        label=[int(sample.is_secret) for sample in used],
        weight=[sample.weight * weights[sample.label] for sample in used],
    )
    constraints = [(name in INCREASING) - (name in DECREASING) for name in names]
    return lightgbm.train(PARAMETERS | {"monotone_constraints": constraints}, data, TREES)


def preorder(node: dict[str, Any]) -> str:
    if "leaf_value" in node:
        return str(round(node["leaf_value"] * 1000))
    # Features are multiples of 1/64, so rounding the threshold down does not change the split.
    threshold = math.floor(node["threshold"] * 64)
    return f"{node['split_feature']}:{threshold} {preorder(node['left_child'])} {preorder(node['right_child'])}"


def write_trees(model: str, samples: list[Sample], names: list[str]) -> None:
    trees = [preorder(tree["tree_structure"]) for tree in fit(model, samples, names).dump_model()["tree_info"]]
    (HERE / f"{model}.txt").write_text("\n".join([" ".join(names), *trees]) + "\n")


def fold(sample: Sample) -> int | None:
    """Synthetic samples are in no fold, so they are always used for training."""
    is_synthetic = sample.label.startswith("synthetic")
    return None if is_synthetic else hashlib.sha256(sample.project.encode()).digest()[0] % FOLDS


def cross_validate(model: str, samples: list[Sample], names: list[str]) -> None:
    """Prints how many lines of each label reach a score. A project is scored by a model trained without it."""
    scored: list[tuple[float, Sample]] = []
    for held in range(FOLDS):
        trees = fit(model, [sample for sample in samples if fold(sample) != held], names)
        tested = [sample for sample in samples if fold(sample) == held]
        scored += zip(trees.predict([sample.features for sample in tested]), tested, strict=True)
    labels = [label for label in WEIGHTS if not label.startswith("synthetic")]
    print(model, *labels, sep="\t")
    for threshold in range(10, 100, 10):
        lines = {(s.project, s.path, s.line, s.label) for score, s in scored if score * 100 >= threshold}
        counts = Counter(label for *_, label in lines)
        print(threshold, *(counts[label] for label in labels), sep="\t")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("words", help="write words.txt").add_argument("packages", type=Path, nargs="+")
    for command, summary in [("trees", "write both models"), ("cross-validate", "print results by threshold")]:
        commands.add_parser(command, help=summary).add_argument("data", type=Path, help="the folder of features")
    args = parser.parse_args()
    if args.command == "words":
        write_words(args.packages)
        return
    samples, names = load(args.data), feature_names(args.data / "labelled.tsv")
    for model in MODELS:
        (write_trees if args.command == "trees" else cross_validate)(model, samples, names)


if __name__ == "__main__":
    main()
