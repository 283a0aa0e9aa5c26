#!/usr/bin/env python3
"""Writes generated secrets and placeholders in each syntax, because public repositories have few production files."""

import argparse
import base64
import random
import string
import uuid
from collections import defaultdict
from functools import cache
from pathlib import Path

from syntaxes import POSITIONS, SYNTAXES

FILES = 12000
ALPHANUMERIC = string.ascii_letters + string.digits
SYMBOLS = "!@#$%^&*()-_=+[]{}<>:?"
RARE_SYMBOLS = ",./;|~"

PREFIXES = [
    *["", "", "", "", "db", "smtp", "admin", "billing", "service", "prod", "jwt", "app", "backup", "github", "redis"],
    # These words suggest a harmless value only at the end of a name.
    *["email host", "cache", "search index", "message queue", "default user"],
]
PASSWORD_NAMES = ["password", "password", "passwd", "pass", "pwd", "passphrase"]
SECRET_NAMES = [
    *["secret", "token", "api key", "api key", "api token", "api secret", "secret key", "access token", "auth token"],
    *["client secret", "private key", "access key", "signing key", "encryption key", "secret key base"],
]
OTHER_NAMES = [
    "public key",
    "cache key",
    "key id",
    "token url",
    "key fingerprint",
    "password hash",
    "next page token",
    "public key token",
    "recv keys",
    "token address",
    "key ref",
    "idempotency key",
    "secret id",
]
SETTINGS = [("host", "db.internal"), ("port", "5432"), ("user", "app"), ("region", "eu-west-1"), ("debug", "false")]
PLACEHOLDERS = [
    *["your-{k}-here", "<{n}>", "YOUR_{N}", "${N}", "%{N}%", "{n}", "x" * 24, "*" * 8, "0" * 32, "REPLACE_ME"],
    *["/run/secrets/{n}", "settings.{n}", "example-{k}", "REDACTED", "{{{n}}}", "__{N}__", "{k}-name"],
    *["name-of-the-{k}", "my-app-prod-{k}", "put-a-long-random-{k}-here", "not-a-real-{k}"],
    *["required|min:8", "nullable|string|max:64", "input[name={n}]", "//form/input[2]"],
    *["changeme", "CHANGE_ME", "change-me-in-production", "[{n}]", "@{n}@", ":{n}", "$env:{N}", "#{N}#"],
    *["[C@1b6d3586", "java.lang.String@4554617c", "${{{N}}}", "$PASS", "$1", '" + {c} + "', "dXNlcm5hbWU6cGFzc3dvcmQ="],
]


@cache
def dictionary() -> list[str]:
    return [word for word in Path(__file__).with_name("words.txt").read_text().split() if len(word) <= 8]


@cache
def letters_after() -> dict[str, list[str]]:
    letters = defaultdict(list)
    for word in dictionary():
        for at in range(len(word) - 2):
            letters[word[at : at + 2]].append(word[at + 2])
    return dict(letters)


def random_word(generator: random.Random) -> str:
    """A word of the dictionary, or a made-up one that stands for the names and words that it lacks."""
    word = generator.choice(dictionary())
    if generator.random() < 0.3:
        return word
    word = word[:2]
    for _ in range(generator.randint(2, 6)):
        word += generator.choice(letters_after().get(word[-2:], [""]))
    return word


def chosen_password(generator: random.Random) -> str:
    """A password as people choose it: words, a number and often a symbol."""
    words = [random_word(generator) for _ in range(generator.choice([1, 1, 2, 2, 3]))]
    if generator.random() < 0.25:
        words = [word.translate(str.maketrans("aeio", "4310")) for word in words]
    if generator.random() < 0.55:
        words = [word.capitalize() for word in words]
    number = str(generator.choice([generator.randint(1, 99), generator.randint(1, 999), generator.randint(1970, 2030)]))
    symbol = generator.choice(["", "", "", "", "!", "!", "@", "#", "$", "*", "_", "-"])
    joined = "".join(words)
    forms = [symbol.join(words) + number, joined + number + symbol, joined + symbol + number] * 2
    forms.append(words[0] + generator.choice("2412") + random_word(generator))
    forms += [joined] if len(words) > 1 and not joined.isalpha() else []
    return generator.choice(forms)


def random_password(generator: random.Random, template: str) -> str:
    kind = generator.random()
    is_quoted = "'{v}'" in template or '"{v}"' in template
    if kind < 0.42:
        return chosen_password(generator)
    if kind < 0.48:
        return "-".join(random_word(generator) for _ in range(generator.randint(4, 6)))
    if kind < 0.51 and is_quoted:
        return " ".join("".join(generator.choices(string.ascii_lowercase, k=4)) for _ in range(4))
    if kind < 0.74 and (is_quoted or template in {"{N}={v}", "{n} = {v}", "app.{d}={v}"}):
        symbols = SYMBOLS + generator.choice(["", RARE_SYMBOLS])
        value = "".join(generator.choices(ALPHANUMERIC + symbols, k=generator.randint(11, 32)))
        return generator.choice([generator.choice(symbols), generator.choice(ALPHANUMERIC)]) + value
    if kind < 0.9:
        alphabet = ALPHANUMERIC + generator.choice(["", "", "!%^*-_+"])
        return generator.choice(ALPHANUMERIC) + "".join(generator.choices(alphabet, k=generator.randint(11, 32)))
    return random_key(generator)


def random_key(generator: random.Random) -> str:
    size = generator.choice([16, 16, 20, 24, 32, 32, 48, 64])
    data = generator.randbytes(size)
    return generator.choice(
        [
            data.hex(),
            base64.b64encode(data).decode(),
            base64.urlsafe_b64encode(data).decode().rstrip("="),
            "".join(generator.choices(ALPHANUMERIC, k=size + generator.choice([0, 4, 8]))),
            "".join(generator.choices(string.ascii_lowercase + string.digits, k=size + 8)),
            str(uuid.UUID(bytes=data[:16], version=4)),
        ]
    )


def password_hash(generator: random.Random) -> str:
    salt, digest = ("".join(generator.choices(ALPHANUMERIC, k=size)) for size in (22, 31))
    return generator.choice([f"$2b$12${salt}{digest}", f"pbkdf2_sha256$600000${salt}${digest}=", f"{{SSHA}}{digest}="])


def assignment(generator: random.Random, path: str, template: str, is_secret: bool) -> tuple[str, str]:
    """The file's name, and the text."""
    has_name = any(f"{{{spelling}}}" in path + template for spelling in "nNkdcC")
    is_password = generator.random() < (0.5 if has_name else 0.8) and "{b}" not in template
    name = generator.choice(PASSWORD_NAMES if is_password else SECRET_NAMES)
    # People choose the secrets of their own applications as they choose passwords.
    is_like_password = is_password or (name in {"secret", "secret key", "encryption key"} and generator.random() < 0.5)
    value = random_password(generator, template) if is_like_password else random_key(generator)
    is_placeholder = not is_secret and (generator.random() < 0.7 or not has_name)
    if not is_secret and not is_placeholder:
        is_hash = generator.random() < 0.2
        name = "password" if is_hash else generator.choice(OTHER_NAMES)
        value = password_hash(generator) if is_hash else random_key(generator)
    words = f"{generator.choice(PREFIXES)} {name}".split()
    spellings = {
        "n": "_".join(words),
        "N": "_".join(words).upper(),
        "k": "-".join(words),
        "d": ".".join(words),
        "C": "".join(word.title() for word in words),
        "c": words[0] + "".join(word.title() for word in words[1:]),
    }
    size = generator.choice([16, 32])
    data = bytes(range(size)) if is_placeholder else generator.randbytes(size)
    if is_placeholder:
        value = generator.choice(PLACEHOLDERS).format(**spellings)
    listed = ", ".join(f"{byte:#04x}" for byte in data)
    return path.format(**spellings), template.format(v=value, b=listed, **spellings)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder
    generator = random.Random(0)
    for kind in ("secret", "harmless"):
        for number in range(FILES):
            path, template = generator.choice(SYNTAXES + POSITIONS + SYNTAXES[:2] * 3)
            # A table has one header, and a file that is named after its secret has one line.
            is_alone = template == "{v}" or path.endswith(".csv")
            count = 1 if is_alone else generator.choice([1, 1, 1, 3])
            made = [assignment(generator, path, template, kind == "secret") for _ in range(count)]
            lines = [line for _, line in made]
            has_settings = (path, template) in SYNTAXES and not is_alone
            for _ in range(generator.choice([0, 0, 1, 3]) if has_settings else 0):
                name, value = generator.choice(SETTINGS)
                setting = template.format(v=value, b="0", **dict.fromkeys("nNkdcC", name))
                lines.insert(generator.randint(0, len(lines)), setting)
            file = folder / kind / str(number) / made[0][0]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
