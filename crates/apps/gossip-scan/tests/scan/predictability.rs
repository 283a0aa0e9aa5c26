//! Required findings, excluded values and report order for the built-in rules.

use crate::assignments::{ALPHANUMERIC, find, random_text};
use crate::sandbox::{Sandbox, token};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

fn value(length: usize) -> String {
    random_text(&mut ChaCha8Rng::seed_from_u64(1), ALPHANUMERIC, length)
}

#[test]
fn high_confidence_keeps_random_credentials_and_drops_words() {
    let sandbox = Sandbox::new();
    let manifest = |password: &str| format!("kind: Secret\ndata:\n  password: {}\n", BASE64_STANDARD.encode(password));
    sandbox.write("in/a.env", format!("CLOUDFLARE_API_TOKEN={}\nAPI_TOKEN=0x{0}\n", value(40)));
    sandbox.write("in/b.env", format!("URL=postgres://app:{}@db.corp.net/app\n", value(24)));
    sandbox.write("in/c.yaml", manifest(&value(24)));
    sandbox.write("in/locales/messages.py", format!("CERT_PASSWORD = '{}'\n", value(20)));
    sandbox.write("in/weak.yaml", manifest("winter-database"));
    sandbox.write("in/words.yaml", "password: mariadb\nurl: postgres://app:mariadb@db.corp.net/app\n");
    let expected = ["a.env:1", "a.env:2", "b.env:1", "c.yaml:1", "locales/messages.py:1"];
    sandbox.expect("in", "--rules builtin --min-confidence high", 1, &expected);
}

#[test]
fn a_translation_folder_hides_no_random_value_that_the_model_scores() {
    for name in ["STRIPE_KEY", "API_KEY_GITHUB", "DB_PASSWORD_READONLY"] {
        for path in ["app/[locale]/a.py", "i18n/messages.yml"] {
            assert_eq!(find(path, &format!("{name} = \"{}\"\n", value(32))).len(), 1, "{path}: {name}");
        }
    }
}

#[test]
fn encrypted_and_public_values_are_not_reported_under_any_name() {
    for start in ["EJ[1:", "encrypted:", "ENC[AES256_GCM,data:", "LS0tLS1CRUdJTiBDRVJUSUZJQ0FUR", "TlRMTVNTUAAC", "AgB"]
        .into_iter()
        .chain(["MIIDdTCC", "MCowBQYDK2Vw", "ssh-ed25519 AAAA", "AQAAANCMnd8BFdERjHoAwE"])
    {
        for name in ["DB_PASSWORD", "BASIC_AUTH", "ansible_password", "API_KEY"] {
            assert_eq!(find("a.yaml", &format!("{name}: \"{start}{}\"\n", value(749))), [], "{name}: {start}");
        }
    }
    assert_eq!(find("a.md", "nobody:*:-2:-2:Unprivileged User:/var/empty:/usr/bin/false\n"), []);
}

#[test]
fn a_private_key_in_base64_is_one_finding() {
    let sandbox = Sandbox::new();
    let key =
        BASE64_STANDARD.encode(format!("-----BEGIN {0}-----\n{1}\n-----END {0}-----\n", "PRIVATE KEY", value(900)));
    sandbox.write("in/a.yaml", format!("tls.key: {key}\n"));
    sandbox.write("in/b.yaml", format!("kind: Secret\ndata:\n  tls.key: {key}\n"));
    sandbox.write("in/c.yaml", format!("client-key-data: {key}\n"));
    sandbox.write("in/d.env", format!("SECRET={}\n", BASE64_STANDARD.encode(&key)));
    let found =
        sandbox.expect("in", "--rules builtin", 1, &["a.yaml:1", "b.yaml:3", "c.yaml:1", "d.env:1"]).json_lines();
    assert!(found.iter().all(|found| found["RuleID"] == "private-key"));
}

#[test]
fn likely_production_secrets_come_first() {
    let sandbox = Sandbox::new();
    sandbox.write("in/docs/setup.md", token(1));
    sandbox.write("in/prod.env", token(2));
    for format in ["text", "html"] {
        let report = sandbox.scan("in", &format!("--format {format}")).stdout;
        assert!(report.find("prod.env").expect(format) < report.find("setup.md").expect(format), "{report}");
    }
}

#[test]
fn cr_line_ends_and_quoted_printable_text_are_read() {
    let sandbox = Sandbox::new();
    let secret = value(32);
    let (start, end) = secret.split_at(20);
    sandbox.write("in/a.env", format!("A=1\rDB_PASSWORD={secret}\rB=2\r"));
    sandbox.write(
        "in/b.eml",
        format!("Content-Transfer-Encoding: Quoted-Printable\r\n\r\nAPI_KEY=3D{start}= \r\n{end}\r\n"),
    );
    let found = sandbox.expect("in", "--rules builtin --show-secrets", 1, &["a.env:2", "b.eml:3"]).json_lines();
    assert!(found.iter().all(|found| found["Secret"] == secret.as_str()), "{found:?}");
}
