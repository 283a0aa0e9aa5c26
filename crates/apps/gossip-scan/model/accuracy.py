#!/usr/bin/env python3
"""Prints the scanner's cross-validated precision, recall and F1 on CredData. README.md describes the data.

The scanner reports every candidate. Each is then scored by trees that were trained without its repository.
The unit is a line, and a secret of several lines counts once. A reported line without a true label is wrong.
"""

import argparse
import json
import math
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Any

from samples import NEUTRAL, balance, creddata_label, feature_names, load, read, short_hash, true_labels
from train import FOLDS, MODELS, fit, fold

MEDIUM_SCORE = 60
# A finding is read as at most this many lines, so that long matches gain nothing.
MAX_LINES = 30

Line = tuple[str, int]


def percent(log_odds: float) -> int:
    return int(100 / (1 + math.exp(-log_odds)))


def combine(strict: float, lenient: float, bounds: tuple[int, int]) -> int:
    """The same score as in ../src/model.rs."""
    score = percent((2 * strict + lenient) / 3)
    if score < MEDIUM_SCORE:
        score = min(max(score, percent(lenient)), MEDIUM_SCORE - 1)
    return max(bounds[0], min(score, bounds[1]))


def held_out_scores(data: Path, is_partial: bool) -> dict[Line, int]:
    """The highest score on each line."""
    tested = list(read(data / "labelled.tsv", lambda row: creddata_label(data / "CredData/meta", row)))
    if is_partial:
        synthetic = read(data / "synthetic.tsv", lambda row: f"synthetic {Path(row[0]).name}")
        samples = [*balance(iter(tested)), *synthetic]
    else:
        samples = load(data)
    names = feature_names(data / "labelled.tsv")
    scores: dict[Line, int] = defaultdict(int)
    for held in range(FOLDS):
        training = [sample for sample in samples if fold(sample) != held]
        candidates = [sample for sample in tested if fold(sample) == held]
        features = [sample.features for sample in candidates]
        odds = [fit(model, training, names).predict(features, raw_score=True) for model in MODELS]
        for sample, strict, lenient in zip(candidates, *odds, strict=True):
            line = f"{sample.project}/{sample.path}", sample.line
            scores[line] = max(scores[line], combine(strict, lenient, sample.bounds))
    return scores


def scan(scanner: Path, folder: Path) -> Any:  # noqa: ANN401 (parsed JSON)
    """The findings of the default rules, without a minimum score."""
    rules = Path(__file__).parent.parent / "rules"
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        file.write((rules / "generic.toml").read_text().replace(f"min_score = {MEDIUM_SCORE}", "min_score = 0"))
        file.flush()
        findings = []
        for name in ("providers", file.name):
            command = [str(scanner.absolute()), ".", "--rules", name, "--format", "json"]
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
            if not done.stdout:
                raise SystemExit(f"the scanner failed: {done.stderr}")
            findings += json.loads(done.stdout)
    return findings


def truth(data: Path) -> dict[Line, Line | None]:
    """For each line with a true label, the first line of its secret, or None if it counts neither way."""
    owners: dict[Line, Line | None] = {}
    for project in (data / "labelled").iterdir():
        files = (str(file.relative_to(project)) for file in project.rglob("*") if file.is_file())
        paths = {short_hash(path): f"{project.name}/{path}" for path in files}
        for (file_id, line), rows in true_labels(data / "CredData/meta" / f"{project.name}.csv").items():
            starts = [int(row["LineStart"]) for row in rows if set(row["Category"].split(":")) - NEUTRAL]
            if file_id in paths:
                owners[paths[file_id], line] = (paths[file_id], min(starts)) if starts else None
    return owners


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path, help="the folder of sources and features")
    parser.add_argument("scanner", type=Path)
    parser.add_argument("--partial", action="store_true", help="train only on the labelled and synthetic sources")
    args = parser.parse_args()
    scores, owners = held_out_scores(args.data, args.partial), truth(args.data)
    right: set[Line] = set()
    wrong: set[Line] = set()
    for found in scan(args.scanner, args.data / "labelled"):
        first, last = found["StartLine"], found["EndLine"]
        lines = [(found["File"], line) for line in range(first, min(last + 1, first + MAX_LINES))]
        if found["RuleID"].startswith("generic-") and all(scores.get(line, 0) < MEDIUM_SCORE for line in lines):
            continue
        secrets = [secret for line in lines if (secret := owners.get(line))]
        right.update(secrets[:1])
        if not secrets and lines[0] not in owners:
            wrong.add(lines[0])
    true, reported = len(set(owners.values()) - {None}), len(right) + len(wrong)
    if not true or not reported:
        raise SystemExit("no true labels, or no findings: check the names of the folders in `labelled`")
    print(f"{len(right)} of {true} found, {len(wrong)} wrong")
    print(f"precision {len(right) / reported:.3f}, recall {len(right) / true:.3f}")
    print(f"F1 {2 * len(right) / (true + reported):.3f}")


if __name__ == "__main__":
    main()
