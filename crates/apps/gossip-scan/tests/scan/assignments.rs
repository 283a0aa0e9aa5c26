//! The built-in rules find a secret in every syntax, exactly once, whatever its spacing, quoting and order.

use crate::sandbox::Sandbox;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossip_scan::engine::Engine;
use gossip_scan::rules::{FileContext, Rules};
use gossip_scan::text::Part;
use proptest::prelude::*;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::sync::LazyLock;

static ENGINE: LazyLock<Engine> =
    LazyLock::new(|| Engine::new(Rules::builtin(false).expect("valid rules"), true).expect("an engine"));

pub(crate) const ALPHANUMERIC: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/// A path and a template. `§` is the name, `¤` the value, `~` optional blanks, `«` any quote, and `‹` an optional one.
const SYNTAXES: &[(&str, &str)] = &[
    (".env", "DEBUG=1\n§~=~‹¤‹\nPORT=80\n"),
    (".env", "§=¤\r\n"),
    ("run.sh", "export §=‹¤‹ # production\n"),
    ("run.sh", "run --§ ~‹¤‹ --verbose\n"),
    ("run.sh", "run \\\n  --§=‹¤‹ \\\n  --verbose\n"),
    ("run.sh", "docker run -e ‹§=¤‹ image\n"),
    ("run.sh", "echo \"${§:-¤}\"\n"),
    ("run.sh", "curl -H «§: ~¤« https://api.internal\n"),
    ("Dockerfile", "FROM debian\nENV § ~‹¤‹\n"),
    ("app.yaml", "app:\n  §~: ~‹¤‹\n  port: 80\n"),
    ("app.yaml", "§: >-\n  ¤\nport: 80\n"),
    ("app.yaml", "§:\n  ‹¤‹\n"),
    ("pod.yaml", "env:\n- name: A\n  value: b\n- name: ~‹§‹\n  value: ~‹¤‹\n- name: C\n  value: d\n"),
    ("pod.yaml", "env:\n- value: b\n  name: A\n- value: ~‹¤‹\n  name: ~‹§‹\n- value: d\n  name: C\n"),
    ("app.json", "{\"a\":1,~\"§\"~:~\"¤\"~}"),
    ("app.json", "{\"inner\": \"{\\\"§\\\":~\\\"¤\\\"}\"}"),
    ("task.json", "[{\"name\":\"A\",\"value\":\"b\"},{~\"name\"~:~\"§\",\n~\"value\"~:~\"¤\"}]"),
    ("task.json", "[{\n~\"value\"~:~\"¤\",\n~\"name\"~:~\"§\"\n},{\"value\":\"b\",\"name\":\"A\"}]"),
    ("app.toml", "[app]\n§~=~«¤«\n"),
    ("app.ini", "[app]\n§~=~¤\n"),
    ("app.properties", "app.§~=~¤\n"),
    ("app.xml", "<a><§>~¤~</§></a>"),
    ("app.xml", "<§>\n  <![CDATA[¤]]>\n</§>"),
    ("app.xml", "<server §~=~«¤« port=\"80\"/>"),
    ("web.config", "<add key=«§« ~value=«¤« />"),
    ("web.config", "<add value=«¤« ~key=«§« />"),
    ("site.xml", "<property><name>§</name>\n~<value>¤</value></property>"),
    ("main.tf", "variable \"§\" {\n  type = string\n  default~=~\"¤\"\n}\n"),
    ("main.tf", "resource \"parameter\" \"a\" {\n  name~=~\"/prod/db/§\"\n  value~=~\"¤\"\n}\n"),
    ("db.txt", "Server=db;§=¤;Timeout=3"),
    ("access.log", "GET /items?§=¤&page=2 200\n"),
    ("app.py", "§: str~ = ~«¤«\n"),
    ("app.py", "§ = (\n    b«¤«\n)\n"),
    ("app.py", "value = os.getenv(«§«,~«¤«)\n"),
    ("app.py", "settings[«§«]~=~«¤«\n"),
    ("app.js", "const value = process.env.§~||~«¤«;\n"),
    ("app.php", "return [«§«~=>~«¤«];\n"),
    ("app.go", "§~:=~[]byte(\"¤\")\n"),
    ("app.go", "var § string = `¤`\n"),
    ("app.rs", "const §: &'static str =\n    \"¤\";\n"),
    ("app.c", "char §[]~=~\"¤\";\n"),
    ("app.c", "#define § ~\"¤\"\n"),
    ("App.java", "builder.§(~\"¤\"~).build();\n"),
    ("app.yaml", "§: # rotated\n  # in May\n  ‹¤‹\n"),
    ("app.yaml", "§: # rotated\n  value: ‹¤‹\n"),
    ("app.yaml", "§: |+ # rotated\n  ¤\n"),
    ("pod.yaml", "- name: §\n  value: >-\n    ¤\n"),
    ("app.py", "§ = (  # it's long\n    «¤«\n)\n"),
    ("app.js", "const § = /* live */ «¤«;\n"),
    ("app.js", "const § = decode( // live\n  «¤«);\n"),
    ("app.yaml", "§: &shared ~‹¤‹\n"),
    ("app.yaml", "§: !!str ~‹¤‹\n"),
    ("app.yaml", "§:\n  - ‹¤‹\n"),
    ("app.yaml", "§:\n  type: string\n  value: ~‹¤‹\nport: 80\n"),
    ("job.yaml", "args:\n  - --§\n  - ‹¤‹\n"),
    ("terraform.tfstate", "{\"§\":~{~\"type\":\"string\",~\"value\":~\"¤\"}}"),
    ("beans.xml", "<property name=«§«>~<value>¤</value></property>"),
    ("Info.plist", "<key>§</key>\n~<string>¤</string>"),
    ("App.cs", "public string § { get; set; }~=~\"¤\";\n"),
    ("app.rb", "value = ENV.fetch(«§«)~{~«¤«~}\n"),
    ("app.py", "value = os.environ.get(«§«) or ~«¤«\n"),
    ("app.go", "§, err := decode(\"¤\")\n"),
    ("app.c", "char §[65]~=~\"¤\";\n"),
    ("app.py", "user, §, host = «a«,~«¤«,~«b«\n"),
    ("app.py", "§: str = Field(min_length=8,~default=«¤«)\n"),
    ("app.py", "parser.add_argument(«--§«, type=str,~default=«¤«)\n"),
    ("app.go", "Value string `env:\"§\" ~envDefault:\"¤\"`\n"),
    ("app.rs", "env::var(\"§\").unwrap_or_else(|_| \"¤\".into())\n"),
    ("app.vb", "Dim § ~As String =~\"¤\"\n"),
    ("sys.config", "{§,~<<\"¤\">>}\n"),
    ("app.robot", "${§}  ~¤\n"),
    ("dump.sql", "s:8:\"§\";s:16:\"¤\";"),
    ("request.xml", "<ns:§ ~type=«text«>~¤~</ns:§>"),
    ("request.http", "Content-Disposition: form-data; name=\"§\"\r\n\r\n¤\r\n--part--"),
    ("page.html", "{&quot;§&quot;:~&quot;¤&quot;}"),
    ("build.gradle", "buildConfigField \"String\", \"§\",~\"\\\"¤\\\"\"\n"),
    ("run.sh", "tool configure set § ~‹¤‹\n"),
    ("run.sh", "tool put --name /prod/§ --type text --value ~‹¤‹\n"),
    ("notes.md", "- **§:** ~¤\n"),
    ("notes.txt", "The § is ¤.\n"),
];

pub(crate) fn random_text(random: &mut ChaCha8Rng, alphabet: &[u8], length: usize) -> String {
    (0..length).map(|_| char::from(*alphabet.choose(random).expect("an alphabet"))).collect()
}

/// The rule and the secret of each finding.
pub(crate) fn find(path: &str, text: &str) -> Vec<(&'static str, String)> {
    let hits = ENGINE.scanner().scan(FileContext::file(path), &Part::whole(text));
    let id = |rule| ENGINE.rules().iter().nth(rule).expect("a rule").id.as_str();
    hits.into_iter().map(|hit| (id(hit.rule), hit.secret)).collect()
}

fn render(random: &mut ChaCha8Rng, template: &str, name: &str, value: &str) -> String {
    let quote = *["\"", "'"].choose(random).expect("a quote");
    let optional_quote = if random.random() { quote } else { "" };
    let text = template.replace('«', quote).replace('‹', optional_quote).replace('§', name).replace('¤', value);
    let blanks = ["", "", " ", " ", "\t", "                         "];
    text.split_inclusive('~').map(|piece| piece.replace('~', blanks.choose(random).expect("blanks"))).collect()
}

#[test]
fn each_kind_of_secret_is_found_once_in_each_syntax() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut wrong = Vec::new();
    for (rule, names, prefix, alphabet, length) in [
        ("aws-secret-access-key", ["AWS_SECRET_ACCESS_KEY", "secretAccessKey"], "", ALPHANUMERIC, 40),
        ("aws-appsync-api-key", ["API_KEY", "authToken"], "da2-", &ALPHANUMERIC[26..], 26),
        ("generic-password", ["DB_PASSWORD", "smtpPassword"], "7q", ALPHANUMERIC, 18),
        ("generic-secret", ["API_TOKEN", "clientSecret"], "7q", ALPHANUMERIC, 38),
        ("generic-secret", ["JWT_SECRET", "api_key"], "", &b"0123456789abcdef"[..], 64),
    ] {
        for (path, template) in SYNTAXES {
            for name in names {
                let value = format!("{prefix}{}", random_text(&mut random, alphabet, length));
                let text = render(&mut random, template, name, &value);
                let found = find(path, &text);
                if found != [(rule, value)] {
                    wrong.push(format!("{path}: {text:?}: {found:?}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn placeholders_and_references_are_not_found_in_any_syntax() {
    let mut random = ChaCha8Rng::seed_from_u64(2);
    for (path, template) in SYNTAXES {
        for value in [
            "${DB_PASSWORD}",
            "your-password-here",
            "xxxxxxxxxxxxxxxx",
            "/run/secrets/db",
            "settings.db_password",
            "ENC(k8Zr2LmX7vTn4KpW9sYb)",
        ] {
            let text = render(&mut random, template, "DB_PASSWORD", value);
            assert_eq!(find(path, &text), [], "{text}");
        }
    }
}

#[test]
fn text_that_only_looks_like_an_assignment_is_not_found() {
    let value = random_text(&mut ChaCha8Rng::seed_from_u64(10), ALPHANUMERIC, 24);
    for (path, template) in [
        ("dump.sql", "  KEY `FK¤` (`app_id`) USING BTREE,"),
        ("README.md", "DB_PASSWORD= RUN_ID=¤ npm test"),
        ("test.log", "--- PASS: Test¤ (0.00s)"),
        (".env", "DB_PASSWORD=arn:aws:secretsmanager:eu-west-1:123456789012:secret:¤"),
        ("pod.yaml", "checksum/secret: ¤"),
        ("sealed.yaml", &format!("encryptedData:\n  password: Ag{}", "¤".repeat(30))),
        ("schema.graphql", "  password: String!"),
        ("settings.xml", "<password>{¤¤}</password>"),
        ("server.log", "password=[C@6d06d69c"),
        ("vectors.txt", "secret = 0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b"),
        ("run.sh", "psql --no-password ¤"),
        ("run.sh", "mysql -u root -p ¤"),
        ("run.sh", "htpasswd -c users ¤"),
        ("go.sum", "example.org/oauth2 ¤"),
        ("CHANGELOG.md", "* fix password reset: ¤"),
        ("checksum.txt", "¤\n"),
    ] {
        assert_eq!(find(path, &template.replace('¤', &value)), [], "{template}");
    }
    let token = format!("Ag{}", random_text(&mut ChaCha8Rng::seed_from_u64(12), ALPHANUMERIC, 500));
    assert_eq!(find(".env", &format!("API_TOKEN={token}\n")), [("generic-secret", token)]);
    // Base64 padding does not make a value the name of another variable.
    for value in [format!("{}==", value.to_uppercase().replace(char::is_numeric, "Q")), format!("Q{value}")] {
        assert_eq!(find(".env", &format!("DB_PASSWORD= {value}\n")), [("generic-password", value)]);
    }
}

#[test]
fn credentials_are_found_by_their_position() {
    let value = random_text(&mut ChaCha8Rng::seed_from_u64(3), ALPHANUMERIC, 24);
    for (path, template) in [
        ("call.sh", "curl -H 'Authorization: Bearer ¤' https://api.internal"),
        ("dump.sh", "mysqldump -u root -p¤ shop"),
        ("copy.sh", "sshpass -p '¤' scp a host:b"),
        ("users.sql", "CREATE USER app IDENTIFIED BY '¤';"),
        ("users.sql", "CREATE USER app WITH PASSWORD '¤';"),
        ("app.env", "BROKER=mqtt://app:¤@broker.internal:1883"),
        ("app.env", "DSN=app:¤@tcp(db.internal:3306)/shop"),
        ("Dockerfile", "RUN echo 'root:¤' | chpasswd"),
        ("push.sh", "docker login -u ci -p ¤ registry.internal"),
        ("push.sh", "echo \"¤\" | docker login -u ci --password-stdin"),
        ("flush.sh", "redis-cli -h cache -a '¤' ping"),
        ("setup.ps1", "$password = ConvertTo-SecureString \"¤\" -AsPlainText -Force"),
        ("wpa.conf", "psk=\"¤\""),
        ("app.py", "requests.get(url, auth=('admin', '¤'))"),
        ("app.py", "requests.get(url, auth=('¤', 'api_token'))"),
        ("app.py", "smtp.login(sender(a, b), \"¤\")"),
        ("app.py", "smtp.login('the-account-that-sends-the-nightly-reports-of-the-shop', '¤')"),
        ("app.js", "jwt.sign({ id: 1, role: 'a' }, '¤');"),
        ("App.java", "DriverManager.getConnection(url, \"app\", \"¤\");"),
        (
            "db.php",
            "mysqli_connect(\"db.production.eu-west-1.internal.shop.walrus.piano.test\", \"shop\", \"¤\", \"shop\");",
        ),
        ("db.php", "new PDO($dsn, 'shop', '¤');"),
        ("query.sh", "sqlcmd -S db -U sa -P '¤'"),
        ("users.sh", "ldapsearch -x -D cn=admin -w ¤"),
        ("db.properties", "url=jdbc:oracle:thin:shop/¤@db.internal:1521:shop"),
        ("compose.yaml", "test: [\"CMD\", \"mysqladmin\", \"ping\", \"-uroot\", \"-p¤\"]"),
        ("rabbit.env", "RABBITMQ_ERLANG_COOKIE=¤"),
        ("redis.conf", "requirepass ¤\n"),
        ("run.sh", "echo '¤' | sudo -S true"),
        ("run.sh", "mongodump -u root -p '¤' --out a"),
        ("run.sh", "zip -P ¤ a.zip b"),
        ("run.sh", "sqlplus -s shop/¤@sales"),
        ("run.sh", "smbclient //files/share -U 'ops%¤'"),
        ("run.sh", "htpasswd -bc users ops ¤ && true"),
        ("run.sh", "rabbitmqctl add_user app \\\n  '¤'"),
        ("run.sh", "openssl pkcs12 -export -passout pass:¤"),
        ("run.bat", "net user deploy ¤ /add"),
        ("run.bat", "net use Z: \\\\files\\share /user:ops ¤"),
        ("app.env", "BASIC_AUTH=ops:¤"),
        ("app.env", "NEO4J_AUTH=neo4j/¤"),
        ("app.php", "curl_setopt($handle, CURLOPT_USERPWD, \"ops:¤\");"),
        ("app.go", "smtp.PlainAuth(\"\", \"ops@corp.net\", \"¤\", host)"),
        ("App.java", "store.load(in, \"¤\".toCharArray());"),
        ("App.java", "user.password(\"{noop}¤\");"),
        ("build.sbt", "Credentials(\"Nexus\", \"nexus.internal\", \"ci\", \"¤\")"),
        ("router.cfg", "username admin privilege 15 password 0 ¤"),
        ("server.log", "A temporary password is generated for root@localhost: ¤\n"),
        ("secrets/db_password.txt", "¤\r\n"),
        (".vault-token", "¤"),
        ("sasl_passwd", "[smtp.internal]:587 ops@corp.net:¤\n"),
        (".netrc", "machine git.internal login app password ¤\n"),
        (".netrc", "machine git.internal\n            password ¤\n            login app\n"),
    ] {
        let secrets: Vec<_> =
            find(path, &template.replace('¤', &value)).into_iter().map(|(_, secret)| secret).collect();
        assert_eq!(secrets, [value.as_str()], "{template}");
    }
}

#[test]
fn a_token_in_place_of_the_user_is_found() {
    let value = format!("q{}:X", random_text(&mut ChaCha8Rng::seed_from_u64(13), ALPHANUMERIC, 31));
    assert_eq!(find(".env", &format!("API_AUTH={value}\n")), [("generic-secret", value)]);
}

#[test]
fn only_all_rules_report_samples_and_they_have_low_confidence() {
    let sandbox = Sandbox::new();
    sandbox.write("in/.env", "ACCESS_TOKEN=2YotnFZFEjr1zCsicMWpAA\nOTP_SECRET=JBSWY3DPEHPK3PXP\n");
    sandbox.expect("in", ". --rules builtin", 0, &[]);
    let found = sandbox.expect("in", ". --rules all", 1, &[".env:1", ".env:2"]).json_lines();
    assert_eq!([&found[0]["Confidence"], &found[1]["Confidence"]], ["low", "low"]);
}

#[test]
fn a_key_is_found_in_an_array_of_bytes() {
    let key: [u8; 32] = ChaCha8Rng::seed_from_u64(8).random();
    let hexadecimal = key.map(|byte| format!("{byte:#04x}"));
    let lines = format!("{},\n    {}", hexadecimal[..16].join(", "), hexadecimal[16..].join(", "));
    for (path, template) in [
        ("app.c", "static const uint8_t secret_key[32] = {\n    ¤,\n};"),
        ("app.go", "var signingKey = []byte{¤}"),
        ("app.rs", "const SECRET_KEY: [u8; 32] = [¤];"),
        ("App.cs", "byte[] EncryptionKey = new byte[] { ¤ };"),
        ("app.js", "const secretKey = Buffer.from([¤]);"),
    ] {
        for list in [&lines, &key.map(|byte| byte.to_string()).join(",")] {
            assert_eq!(find(path, &template.replace('¤', list)), [("generic-secret", list.clone())], "{template}");
        }
        assert_eq!(find(path, &template.replace('¤', &["0"; 32].join(", "))), [], "{template}");
    }
}

#[test]
fn generated_passwords_are_found_whatever_symbol_they_start_with() {
    const SYMBOLS: &str = "!@#$%^&*()-_=+[]{}<>:?";
    let mut random = ChaCha8Rng::seed_from_u64(9);
    let alphabet = [ALPHANUMERIC, SYMBOLS.as_bytes()].concat();
    for symbol in SYMBOLS.chars() {
        for (path, template) in [(".env", "DB_PASSWORD='¤'\n"), ("app.json", "{\"password\": \"¤\"}")] {
            let value = format!("{symbol}7q{}", random_text(&mut random, &alphabet, 17));
            assert_eq!(find(path, &template.replace('¤', &value)), [("generic-password", value.clone())], "{value}");
        }
    }
}

/// The model misses some of these, so this guards against a retraining that loses a whole kind.
#[test]
fn most_passwords_of_each_kind_are_found() {
    const WORDS: [&str; 12] = [
        "gravel", "pelican", "anvil", "walnut", "harbor", "maple", "falcon", "winter", "cedar", "otter", "lantern",
        "pepper",
    ];
    let mut random = ChaCha8Rng::seed_from_u64(11);
    let alphabet = [ALPHANUMERIC, b"!#$%&()*+,-./:;<=>?@[]^_{|}~"].concat();
    for (kind, templates) in [
        ("symbols", [(".env", "DB_PASSWORD=¤\n"), ("settings.py", "password = \"¤\"\n")]),
        ("words and digits", [("Db.java", "source.setPassword(\"¤\");\n"), (".env", "DB_PASSWORD=¤\n")]),
        (
            "symbols",
            [
                ("settings.py", "EMAIL_HOST_PASSWORD = os.environ.get(\"EMAIL_HOST_PASSWORD\", \"¤\")\n"),
                ("app.yaml", "cache_password: '¤'\n"),
            ],
        ),
        ("passphrase", [(".env", "DB_PASSWORD=¤\n"), ("compose.yaml", "      POSTGRES_PASSWORD: ¤\n")]),
    ] {
        for (path, template) in templates {
            let is_found = |_: &u32| {
                let words: Vec<_> = WORDS.sample(&mut random, 4).copied().collect();
                let value = match kind {
                    "symbols" => random_text(&mut random, &alphabet, 24),
                    "passphrase" => words.join("-"),
                    _ => format!("{}{}", words[..2].concat(), random.random_range(10..100)),
                };
                !find(path, &template.replace('¤', &value)).is_empty()
            };
            let found = (0..100).filter(is_found).count();
            assert!(found >= 85, "{kind} in {path}: {found} of 100");
        }
    }
}

#[test]
fn every_value_of_a_kubernetes_secret_is_found_in_any_order() {
    let mut random = ChaCha8Rng::seed_from_u64(4);
    let values = [(); 2].map(|()| random_text(&mut random, ALPHANUMERIC, 24));
    for template in [
        "kind: Secret\nmetadata:\n  name: a\ndata:\n  username: YWRtaW5pc3RyYXRvcg==\n  one: ¤\n  # old\n  two:   \"§\"\n",
        "apiVersion: v1\r\nstringData:\r\n    one: ¤\r\n    two: §\r\nkind:    'Secret'\r\n",
        "items:\n- data:\n    one: ¤\n    two: §\n  kind: Secret\n- data:\n    three: x§\n  kind: ConfigMap\n",
        "data:\n  three: x§\nkind: ConfigMap\n---\ndata: {one: ¤, two: §}\nkind: Secret\n",
        r#"[{"data":{"one":"¤","two":"§"},"kind":"Secret"},{"kind":"ConfigMap","data":{"three":"x§"}}]"#,
        "{\n  \"kind\": \"Secret\",\n  \"data\": {\n    \"one\": \"¤\",\n    \"two\": \"§\"\n  }\n}\n",
    ] {
        let text = template.replace('¤', &values[0]).replace('§', &values[1]);
        assert_eq!(find("a.yaml", &text), values.clone().map(|value| ("kubernetes-secret", value)), "{template}");
    }
}

#[test]
fn a_private_key_is_found_once_in_any_wrapping() {
    let mut random = ChaCha8Rng::seed_from_u64(5);
    for (kind, lines) in [("RSA PRIVATE KEY", 25), ("PRIVATE KEY", 1), ("PGP PRIVATE KEY BLOCK", 9)] {
        let mut key = vec![format!("-----BEGIN {kind}-----")];
        key.extend((0..lines).map(|_| random_text(&mut random, ALPHANUMERIC, 64)));
        key.push(format!("-----END {kind}-----"));
        for line in [
            "¤\n",
            "                    ¤\r\n",
            "# ¤\n",
            " * ¤\n",
            "// ¤\n",
            "-- ¤\n",
            "¤\\\\n",
            "¤&#10;",
            "            \"¤\\n\" +\n",
            "    b'¤\\n'\n",
            "    pem.append(\"¤\\n\");\n",
            "echo \"¤\" >> id.pem\n",
        ] {
            let text: String = key.iter().map(|part| line.replace('¤', part)).collect();
            let found = find("a.txt", &format!("private_key = {text}"));
            assert!(
                matches!(&found[..], [(rule, secret)] if rule.ends_with("private-key") && secret.contains(&key[1])),
                "{text}"
            );
        }
    }
    let value = random_text(&mut random, ALPHANUMERIC, 43);
    for template in [r#"{"d": "¤", "kty": "EC"}"#, r#""{\"kty\":\"OKP\",\"d\":\"¤\"}""#, "{ kty: 'oct', k: '¤' }"] {
        assert_eq!(find("a.txt", &template.replace('¤', &value)), [("private-key-jwk", value.clone())]);
    }
}

#[test]
fn an_encoded_secret_is_one_finding() {
    let sandbox = Sandbox::new();
    let mut random = ChaCha8Rng::seed_from_u64(6);
    let password = random_text(&mut random, ALPHANUMERIC, 24);
    let key = format!("da2-{}", random_text(&mut random, &ALPHANUMERIC[26..], 26));
    sandbox.write("in/a.env", format!("DB_PASSWORD={}\n", BASE64_STANDARD.encode(&password)));
    sandbox.write("in/b.env", format!("API_KEY={}\n", BASE64_STANDARD.encode(&key)));
    sandbox
        .write("in/c.env", format!("FILE={}\n", BASE64_STANDARD.encode(format!("A={key}\nDB_PASSWORD={password}\n"))));
    // The first line ends in the middle of the key.
    let wrapped = BASE64_STANDARD.encode(format!("url = https://a.internal\napi_key = {key}\nport = 80\n"));
    sandbox.write("in/d.txt", format!("{}\n{}\n", &wrapped[..76], &wrapped[76..]));
    let expected = ["a.env:1", "b.env:1", "c.env:1", "c.env:1", "d.txt:1"];
    let found = sandbox.expect("in", ". --rules builtin", 1, &expected).json_lines();
    assert_eq!(found[1]["RuleID"], "aws-appsync-api-key");
}

#[test]
fn a_rule_can_give_the_model_more_names() {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", "[[rules]]\nid = 'a'\nextractor = 'password'\nmin_score = 0\nkeywords = ['walrus']\n");
    sandbox.write("in/.env", "OTTER=Gravy9Biscuit\nWALRUS=Gravy9Biscuit\n");
    sandbox.expect("in", ".", 1, &[".env:2"]);
}

#[test]
fn invalid_assignment_rules_are_rejected() {
    for (keys, expected) in [
        ("assigned_to = 'a'", "needs a regex for the value"),
        ("assigned_to = '(a'\nregex = 'b'", "assigned_to: unclosed group"),
        ("assigned_to = 'a'\nregex = 'b)(c'", "regex: unopened group"),
        ("regex = 'a'\nalso = 'b'", "sets `also` without `assigned_to`"),
        ("extractor = 'password'\nmin_score = 100", "needs a min_score from 0 to 99"),
        ("id = 'b'", "line 3: duplicate key `id`"),
        ("extractor = 'other'", "unknown variant"),
    ] {
        let error = Rules::parse("my.toml", &format!("[[rules]]\nid = 'a'\n{keys}")).expect_err(keys).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// Fragments of all syntaxes.
fn fragments() -> impl Strategy<Value = String> {
    let words = "password|key|aws_secret|kind: Secret|\"kind\":\"Secret\"|data:|name|value|://|mysql |-p|curl |-u |Bearer |\
                 insert into t (password) values (|(password) from stdin|auth(|\".toCharArray(|htpasswd -b |sqlplus |net user |--value |\
                 default=|&quot;|is |s:1:|/|, |identified by |@tcp(|login(|login |echo |chpasswd|--password|&a |{ get;|1,2,3,4,5,6,7,8,|- |</|<![CDATA[|x7Kq9Zr2Lm4Vb8|é|：|\r\n|\n|\n  | |\t|\\|\"|'|=|:|,|;|@|#|(|)|[|]|{|}|<|>";
    prop::collection::vec(prop::sample::select(Vec::from_iter(words.split('|'))), 0..30)
        .prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..Default::default() })]

    #[test]
    #[ignore = "slow"]
    fn any_text_is_parsed_into_secrets_that_it_contains(
        path in prop::sample::select(vec!["a.txt", "a.csv", "password"]),
        text in fragments(),
    ) {
        for (_, secret) in find(path, &text) {
            prop_assert!(!secret.is_empty() && text.contains(&secret));
        }
    }
}
