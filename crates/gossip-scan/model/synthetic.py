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

FILES = 5000
ALPHANUMERIC = string.ascii_letters + string.digits
SYMBOLS = "!@#$%^&*()-_=+[]{}<>:?"
RARE_SYMBOLS = ",./;|~"

# A file name, and how an assignment is written there.
# `v` is the value, `b` is a list of bytes, and the other fields spell the name.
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
    ("ssm.tf", 'resource "parameter" "a" {{\n  name = "/prod/db/{n}"\n  value = "{v}"\n}}'),
    ("app.py", '{N} = "{v}"'),
    ("settings.py", '{N} = os.environ.get("{N}", "{v}")'),
    ("main.py", '{n}: str = os.getenv("{N}", "{v}")'),
    ("src/client.ts", "  {c}: '{v}',"),
    ("main.go", '\t{c} := "{v}"'),
    ("src/main.rs", 'const {N}: &str = "{v}";'),
    ("Main.java", '    properties.put("{d}", "{v}");'),
    ("Source.java", 'settings.put("{c}", "{v}");'),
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
    ("Info.plist", "<key>{c}</key>\n<string>{v}</string>"),
    ("beans.xml", '<property name="{c}"><value>{v}</value></property>'),
    ("terraform.tfstate", '"{n}": {{\n  "value": "{v}"\n}},'),
    ("settings.yml", "{n}:\n  value: {v}"),
    ("keys.yml", "{n}s:\n  - {v}"),
    ("job.yml", "  - --{k}\n  - {v}"),
    ("Options.cs", '    public string {c} {{ get; set; }} = "{v}";'),
    ("setup.bat", "setx {N} {v}"),
    ("server.conf", "{n} {v}"),
    ("strings.xml", '<string name="{n}">{v}</string>'),
    ("Pool.java", '    source.set{C}("{v}");'),
    ("cipher.c", "static const uint8_t {n}[] = {{{b}}};"),
    ("Cipher.java", "    private static final byte[] {N} = {{{b}}};"),
]
# Syntaxes in which the position identifies a credential.
POSITIONS = [
    (".env", "DATABASE_URL=postgres://app:{v}@db.internal:5432/shop"),
    ("queue.py", 'broker = connect("amqp://worker:{v}@mq.corp.net/jobs")'),
    ("store.go", '\tsource := "app:{v}@tcp(db.internal:3306)/shop"'),
    ("Dockerfile", "RUN echo 'root:{v}' | chpasswd"),
    ("push.sh", "docker login -u ci -p '{v}' registry.internal"),
    ("push.sh", "echo '{v}' | docker login -u ci --password-stdin"),
    ("flush.sh", "redis-cli -h cache -a '{v}' flushall"),
    ("dump.sh", "mysqldump -u root -p'{v}' shop"),
    ("copy.sh", "sshpass -p '{v}' scp a host:b"),
    ("setup.ps1", '$value = ConvertTo-SecureString "{v}" -AsPlainText -Force'),
    ("users.sql", "CREATE USER app IDENTIFIED BY '{v}';"),
    ("users.sql", "CREATE USER app WITH PASSWORD '{v}';"),
    ("redis.conf", "requirepass {v}"),
    ("wireless.conf", '  psk="{v}"'),
    ("fetch.py", 'response = requests.get(url, auth=("deploy", "{v}"))'),
    ("mail.py", 'server.login("alerts@corp.net", "{v}")'),
    ("Mail.cs", '    client.Credentials = new NetworkCredential("alerts", "{v}");'),
    ("Store.java", '    return DriverManager.getConnection(url, "app", "{v}");'),
    ("db.php", '$link = mysqli_connect("db.internal", "shop", "{v}", "shop");'),
    ("index.php", "$db = new PDO($dsn, 'shop', '{v}');"),
    ("query.sh", "sqlcmd -S db -U sa -P '{v}'"),
    ("users.sh", "ldapsearch -x -D cn=admin -w {v}"),
    ("history", "mysql -h db -u root -p{v} shop"),
    ("db.properties", "url=jdbc:oracle:thin:shop/{v}@db.internal:1521:shop"),
    ("session.js", "  return jwt.sign(claims, '{v}');"),
]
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
]
SETTINGS = [("host", "db.internal"), ("port", "5432"), ("user", "app"), ("region", "eu-west-1"), ("debug", "false")]
PLACEHOLDERS = [
    *["your-{k}-here", "<{n}>", "YOUR_{N}", "${N}", "%{N}%", "{n}", "x" * 24, "*" * 8, "0" * 32, "REPLACE_ME"],
    *["/run/secrets/{n}", "settings.{n}", "example-{k}", "REDACTED", "{{{n}}}", "__{N}__", "{k}-name"],
    *["name-of-the-{k}", "my-app-prod-{k}", "put-a-long-random-{k}-here", "not-a-real-{k}"],
    *["required|min:8", "nullable|string|max:64", "input[name={n}]", "//form/input[2]"],
    *["changeme", "CHANGE_ME", "change-me-in-production", "[{n}]", "@{n}@", ":{n}", "$env:{N}", "#{N}#"],
]


@cache
def triples_by_start() -> dict[str, list[str]]:
    triples = defaultdict(list)
    for triple in Path(__file__).with_name("triples.txt").read_text().split():
        triples[triple[:2]].append(triple)
    return dict(triples)


def random_word(generator: random.Random) -> str:
    """A made-up word that consists of common letter triples."""
    triples = triples_by_start()
    word = generator.choice(list(triples))
    for _ in range(generator.randint(2, 6)):
        if word[-2:] in triples:
            word += generator.choice(triples[word[-2:]])[2]
    return word


def chosen_password(generator: random.Random) -> str:
    """A password as people choose it: words, a number and often a symbol."""
    words = [random_word(generator) for _ in range(generator.choice([1, 2, 2, 3]))]
    if generator.random() < 0.25:
        words = [word.translate(str.maketrans("aeio", "4310")) for word in words]
    if generator.random() < 0.55:
        words = [word.capitalize() for word in words]
    number = str(generator.choice([generator.randint(1, 999), generator.randint(1970, 2030)]))
    symbol = generator.choice(["", "", "", "", "!", "!", "@", "#", "$", "*", "_", "-"])
    return generator.choice(
        [symbol.join(words) + number, "".join(words) + number + symbol, "".join(words) + symbol + number]
    )


def random_password(generator: random.Random, template: str) -> str:
    kind = generator.random()
    is_quoted = "'{v}'" in template or '"{v}"' in template
    if kind < 0.3:
        return chosen_password(generator)
    if kind < 0.37:
        return "-".join(random_word(generator) for _ in range(generator.randint(4, 6)))
    if kind < 0.4 and is_quoted:
        return " ".join("".join(generator.choices(string.ascii_lowercase, k=4)) for _ in range(4))
    if kind < 0.7 and (is_quoted or template in {"{N}={v}", "{n} = {v}", "app.{d}={v}"}):
        symbols = SYMBOLS + generator.choice(["", RARE_SYMBOLS])
        value = "".join(generator.choices(ALPHANUMERIC + symbols, k=generator.randint(11, 32)))
        return generator.choice([generator.choice(symbols), generator.choice(ALPHANUMERIC)]) + value
    if kind < 0.88:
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


def assignment(generator: random.Random, template: str, is_secret: bool) -> str:
    has_name = any(f"{{{spelling}}}" in template for spelling in "nNkdcC")
    is_password = generator.random() < (0.5 if has_name else 0.8) and "{b}" not in template
    name = generator.choice(PASSWORD_NAMES if is_password else SECRET_NAMES)
    # People choose the secrets of their own applications as they choose passwords.
    is_like_password = is_password or (name in {"secret", "secret key", "encryption key"} and generator.random() < 0.5)
    value = random_password(generator, template) if is_like_password else random_key(generator)
    is_placeholder = not is_secret and (generator.random() < 0.7 or not has_name)
    if not is_secret and not is_placeholder:
        name = generator.choice(OTHER_NAMES)
        value = random_key(generator)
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
    return template.format(v=value, b=", ".join(f"{byte:#04x}" for byte in data), **spellings)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder
    generator = random.Random(0)
    for kind in ("secrets", "placeholders"):
        for number in range(FILES):
            path, template = generator.choice(SYNTAXES + POSITIONS + SYNTAXES[:2] * 3)
            count = generator.choice([1, 1, 1, 3])
            lines = [assignment(generator, template, kind == "secrets") for _ in range(count)]
            for _ in range(generator.choice([0, 0, 1, 3]) if (path, template) in SYNTAXES else 0):
                name, value = generator.choice(SETTINGS)
                setting = template.format(v=value, b="0", **dict.fromkeys("nNkdcC", name))
                lines.insert(generator.randint(0, len(lines)), setting)
            file = folder / kind / str(number) / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
