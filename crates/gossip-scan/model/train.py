#!/usr/bin/env python3
"""Trains the model that scores values under suspicious names. README.md describes the steps."""

import argparse
import base64
import csv
import hashlib
import random
import re
import string
import textwrap
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent

# CredData labels these as true, but they are not secrets by themselves. Training ignores them.
NEUTRAL = {"UUID", "Nonce", "Salt", "AWS S3 Bucket", "Tencent WeChat API App ID"}
# Whatever the other features are, a higher value of these must not lower, or raise, the score.
INCREASING = {"relative_entropy", "classes", "digits_before_letters", "name_ends_password", "name_ends_secret"}
INCREASING |= {"name_ends_credential", "name_ends_token", "name_secret", "name_service"}
DECREASING = {"value_placeholder", "value_fake", "template", "truncated", "name_public", "name_other_meaning"}
# A project with more samples of one class than this is weighted down, so that it cannot dominate.
TYPICAL_PROJECT = 20
CLEAN_WEIGHT = 0.4
SYNTHETIC_WEIGHT = 0.15
FOLDS = 5

# A file name, and how an assignment is written there.
SYNTAXES = [
    (".env", "{N}={v}"),
    ("deploy/prod.env", '{N}="{v}"'),
    ("run.sh", "export {N}='{v}'"),
    ("start.sh", "./server --{k} {v} --verbose"),
    ("Dockerfile", "ENV {N} {v}"),
    ("Dockerfile", "ENV {N}={v}"),
    ("values.yaml", "  {n}: {v}"),
    ("pod.yml", "  - name: {N}\n    value: {v}"),
    ("app.json", '  "{c}": "{v}",'),
    ("task.json", '{{"name": "{N}", "value": "{v}"}},'),
    ("app.toml", '{n} = "{v}"'),
    ("app.ini", "{n} = {v}"),
    ("app.properties", "app.{d}={v}"),
    ("settings.xml", "  <{c}>{v}</{c}>"),
    ("web.config", '  <add key="{c}" value="{v}" />'),
    ("main.tf", 'variable "{n}" {{\n  default = "{v}"\n}}'),
    ("app.py", '{N} = "{v}"'),
    ("main.py", '{n}: str = os.getenv("{N}", "{v}")'),
    ("src/client.ts", "  {c}: '{v}',"),
    ("main.go", '\t{c} := "{v}"'),
    ("src/main.rs", 'const {N}: &str = "{v}";'),
    ("Main.java", '    properties.put("{d}", "{v}");'),
    ("Program.cs", '    var {c} = "{v}";'),
    ("index.php", "define('{N}', '{v}');"),
    ("Client.java", '    builder.{c}("{v}").build();'),
    ("main.c", '#define {N} "{v}"'),
    ("client.py", '{n} = (\n    "{v}"\n)'),
    ("client.rb", "  value = ENV.fetch('{N}', '{v}')"),
    ("server.js", "const value = process.env.{N} || '{v}';"),
    ("client.go", '\t{c} := []byte("{v}")'),
    ("env.json", '[{{"name": "HOME", "value": "/"}}, {{"value": "{v}",\n "name": "{n}"}}]'),
    ("site.xml", "<property><name>{d}</name>\n<value>{v}</value></property>"),
    ("pom.xml", "<{n}>\n  {v}\n</{n}>"),
    ("stack.yml", "{c}: >-\n  {v}"),
    ("db.txt", "Server=db;{c}={v};Timeout=3"),
    ("notes", "{n}: {v}"),
    ("out.log", "GET /v1/items?{n}={v}&page=2"),
    ("call.sh", 'curl -H "X-{k}: {v}" https://api.internal/'),
]
PREFIXES = ["", "", "", "db", "smtp", "admin", "billing", "service", "prod", "jwt", "app", "backup", "github", "redis"]
PASSWORD_NAMES = ["password", "password", "passwd", "pass", "pwd", "passphrase"]
SECRET_NAMES = [
    *["secret", "token", "api key", "api key", "api token", "api secret", "secret key", "access token", "auth token"],
    *["client secret", "private key", "access key", "signing key", "encryption key", "secret key base"],
]
OTHER_NAMES = ["public key", "cache key", "key id", "token url", "key fingerprint", "password hash", "next page token"]
SETTINGS = [("host", "db.internal"), ("port", "5432"), ("user", "app"), ("region", "eu-west-1"), ("debug", "false")]
PLACEHOLDERS = [
    *["your-{k}-here", "<{n}>", "YOUR_{N}", "${N}", "%{N}%", "{n}", "x" * 24, "*" * 8, "0" * 32, "REPLACE_ME"],
    *["/run/secrets/{n}", "settings.{n}", "example-{k}", "REDACTED", "{{{n}}}", "__{N}__", "{k}-name"],
]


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


def random_value(generator: random.Random, is_password: bool) -> str:
    alphanumeric = string.ascii_letters + string.digits
    if is_password and generator.random() < 0.8:
        alphabet = alphanumeric + generator.choice(["", "", "!@#%^*-_+"])
        return generator.choice(alphanumeric) + "".join(generator.choices(alphabet, k=generator.randint(11, 32)))
    size = generator.choice([16, 16, 20, 24, 32, 32, 48, 64])
    data = generator.randbytes(size)
    return generator.choice(
        [
            data.hex(),
            base64.b64encode(data).decode(),
            base64.urlsafe_b64encode(data).decode().rstrip("="),
            "".join(generator.choices(alphanumeric, k=size + generator.choice([0, 4, 8]))),
            "".join(generator.choices(string.ascii_lowercase + string.digits, k=size + 8)),
            str(uuid.UUID(bytes=data[:16], version=4)),
        ]
    )


def synthetic_line(generator: random.Random, template: str, is_secret: bool) -> str:
    is_password = generator.random() < 0.4
    name = generator.choice(PASSWORD_NAMES if is_password else SECRET_NAMES)
    value = random_value(generator, is_password)
    is_placeholder = not is_secret and generator.random() < 0.7
    if not is_secret and not is_placeholder:
        name = generator.choice(OTHER_NAMES)
    words = f"{generator.choice(PREFIXES)} {name}".split()
    spellings = {
        "n": "_".join(words),
        "N": "_".join(words).upper(),
        "k": "-".join(words),
        "d": ".".join(words),
        "c": words[0] + "".join(word.title() for word in words[1:]),
    }
    if is_placeholder:
        value = generator.choice(PLACEHOLDERS).format(**spellings)
    return template.format(v=value, **spellings)


def write_synthetic(folder: Path) -> None:
    """Writes generated secrets and placeholders, because public repositories have few production files."""
    generator = random.Random(0)
    for kind in ("secrets", "placeholders"):
        for number in range(2000):
            path, template = generator.choice(SYNTAXES)
            count = generator.choice([1, 1, 1, 3])
            lines = [synthetic_line(generator, template, kind == "secrets") for _ in range(count)]
            for _ in range(generator.choice([0, 0, 1, 3])):
                name, value = generator.choice(SETTINGS)
                lines.insert(generator.randint(0, len(lines)), template.format(v=value, **dict.fromkeys("nNkdc", name)))
            file = folder / kind / str(number) / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("\n".join(lines) + "\n")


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
    sizes = Counter((sample.project, sample.is_secret) for sample in samples)
    for sample in samples:
        typical = TYPICAL_PROJECT * (1 if sample.is_secret else 10)
        sample.weight *= min(1.0, (typical / sizes[sample.project, sample.is_secret]) ** 0.5)
    return samples


def fit(samples: list[Sample], names: list[str]) -> Any:  # noqa: ANN401 (scikit-learn has no type annotations)
    from sklearn.ensemble import HistGradientBoostingClassifier  # type: ignore[import-not-found,import-untyped,unused-ignore]  # fmt: skip  # noqa: E501, I001

    model = HistGradientBoostingClassifier(
        max_iter=300,
        learning_rate=0.05,
        max_depth=9,
        max_leaf_nodes=32,
        min_samples_leaf=10,
        l2_regularization=2.0,
        max_features=0.08,
        max_bins=64,
        monotonic_cst=[(name in INCREASING) - (name in DECREASING) for name in names],
        early_stopping=False,
        random_state=0,
    )
    weights = [sample.weight for sample in samples]
    return model.fit([sample.features for sample in samples], [sample.is_secret for sample in samples], weights)


def write_trees(samples: list[Sample], names: list[str]) -> None:
    model = fit(samples, names)
    lines = [" ".join(names), f"{model._baseline_prediction.item():.4f}"]
    for (tree,) in model._predictors:
        words = []
        pending = [0]
        while pending:
            node = tree.nodes[pending.pop()]
            if node["is_leaf"]:
                words.append(f"{node['value']:.4f}")
            else:
                words.append(f"{node['feature_idx']}:{node['num_threshold']:.9g}")
                pending += [node["right"], node["left"]]
        lines.append(" ".join(words))
    (HERE / "trees.txt").write_text("\n".join(lines) + "\n")


def fold(project: str) -> int:
    return hashlib.sha256(Path(project).name.encode()).digest()[0] % FOLDS


def cross_validate(labelled: list[Sample], clean: list[Sample], synthetic: list[Sample], names: list[str]) -> None:
    """Prints the results by threshold. Each project is scored by a model that was trained without it."""
    scored: list[tuple[float, Sample]] = []
    for held in range(FOLDS):
        model = fit([sample for sample in labelled + clean if fold(sample.project) != held] + synthetic, names)
        tested = [sample for sample in labelled + clean if fold(sample.project) == held]
        scored += zip(model.predict_proba([sample.features for sample in tested])[:, 1], tested, strict=True)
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
    commands.add_parser("synthetic", help="generate training files").add_argument("folder", type=Path)
    trees = commands.add_parser("trees", help="write trees.txt")
    trees.add_argument("--meta", type=Path, required=True, help="CredData's folder of labels")
    for name in ("labelled", "clean", "synthetic"):
        trees.add_argument(f"--{name}", type=Path, required=True, help=f"the features of the {name} files")
    trees.add_argument("--cross-validate", action="store_true", help="also print results by threshold")
    args = parser.parse_args()
    if args.command == "triples":
        write_triples(args.projects)
    elif args.command == "synthetic":
        write_synthetic(args.folder)
    else:
        names = args.labelled.read_text().partition("\n")[0].split("\t")[6:]
        labelled = balance(list(read_samples(args.labelled, lambda row: label(args.meta, row), 1.0)))
        clean = balance(list(read_samples(args.clean, lambda _: False, CLEAN_WEIGHT)))
        synthetic = list(read_samples(args.synthetic, lambda row: Path(row[0]).name == "secrets", SYNTHETIC_WEIGHT))
        if args.cross_validate:
            cross_validate(labelled, clean, synthetic, names)
        write_trees(labelled + clean + synthetic, names)


if __name__ == "__main__":
    main()
