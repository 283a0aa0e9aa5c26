//! Values that are not secret, whatever their score. An allowlist for the line would also hide the other secrets on it.

use super::is_source_code;
use crate::assignment::Assignment;
use std::ops::Range;

const LENGTHS: Range<usize> = 4..2048;
const MAX_SPACES: usize = 4;
const MAX_ARN_PREFIX: usize = 80;
const MAX_SEALED_DISTANCE: usize = 1_200;
const TEMPLATES: [&str; 11] = ["%1$", "%env(", "${", "{{", "$(", "<%", "%(", "#{", "<?", "{%", "%{"];
const REFERENCES: [&str; 4] = ["vault:", "op://", "arn:aws", "urn:"];
const CONSTANTS: [&str; 10] =
    ["true", "false", "null", "none", "undefined", "string", "string!", "required", "function", "self"];
const ENCRYPTED: [&str; 18] = [
    // Jasypt, SOPS and eyaml, Spring Cloud, Ansible, ejson, dotenvx.
    "ENC(",
    "ENC[",
    "{cipher}",
    "$ANSIBLE_VAULT",
    "EJ[1:",
    "encrypted:",
    // In base64: OpenSSL's `Salted__`, age, AWS KMS (two forms), a PGP message and Ansible.
    "U2FsdGVkX1",
    "YWdlLWVuY3J5cHRpb24",
    "AQICAH",
    "AQECAH",
    "LS0tLS1CRUdJTiBQR1AgTUVTU0FHRS",
    "JEFOU0lCTEVfVkFVTF",
    // In base64: armored age, and the AWS Encryption SDK.
    "LS0tLS1CRUdJTiBBR0UgRU5DUllQVEVE",
    "AYADe",
    // Windows' DPAPI, in base64 and hexadecimal.
    "AQAAANCMnd8BFdERjHoAwE",
    "01000000d08c9ddf0115d111",
    // WebLogic and Liberty.
    "{AES",
    "{aes}",
];
const PUBLIC: [&str; 21] = [
    // A certificate and public keys, as PEM in base64.
    "LS0tLS1CRUdJTiBDRVJUSUZJQ0FUR",
    "LS0tLS1CRUdJTiBQVUJMSUMgS0VZ",
    "LS0tLS1CRUdJTiBSU0EgUFVCTElDIEtFW",
    "LS0tLS1CRUdJTiBQR1AgUFVCTElD",
    // Short public keys in DER: RSA-1024, P-256, P-384, P-521 and Curve25519.
    "MIGfMA0GCSqGSIb3DQEBAQUAA4G",
    "MFkwEwYHKoZIzj0CAQ",
    "MHYwEAYHKoZIzj0CAQ",
    "MIGbMBAGByqGSM49AgEG",
    "MCowBQYDK2V",
    // Public keys of SSH: the line, the line in base64, and the key alone.
    "ssh-rsa AAAA",
    "ssh-ed25519 AAAA",
    "ecdsa-sha2-nistp",
    "c3NoLXJzYSBBQUFB",
    "c3NoLWVkMjU1MTkgQUFB",
    "AAAAB3NzaC1yc2E",
    "AAAAC3NzaC1lZDI1NTE5",
    "AAAAE2VjZHNhLXNoYTI",
    // Publishable keys of payment services.
    "pk_live_",
    "pk_test_",
    // NTLM's first two messages. The third is derived from the password.
    "TlRMTVNTUAAB",
    "TlRMTVNTUAAC",
];

struct Candidate<'a> {
    before: &'a str,
    name: &'a str,
    value: &'a str,
}

/// In the two texts, `¤` stands for 20 random letters and digits, and `§` for 20 hexadecimal digits.
#[cfg_attr(not(test), expect(dead_code, reason = "only tests read the names and the texts"))]
struct Exclusion {
    name: &'static str,
    applies: fn(&Candidate<'_>) -> bool,
    example: &'static str,
    /// A similar text that must be kept.
    near_miss: &'static str,
}

const EXCLUSIONS: &[Exclusion] = &[
    Exclusion {
        name: "too short or too long",
        applies: |found| !LENGTHS.contains(&found.value.len()),
        example: "password=x7K",
        near_miss: "password=x7Kq",
    },
    Exclusion {
        name: "template",
        applies: |found| starts_with_any(found.value, &TEMPLATES),
        example: "password='${DB_PASSWORD}'",
        near_miss: "password='$¤'",
    },
    Exclusion {
        name: "reference to a secret store",
        applies: |found| starts_with_any(found.value, &REFERENCES),
        example: "password=op://shop/db/¤",
        near_miss: "password=op¤",
    },
    Exclusion {
        name: "constant",
        applies: |found| CONSTANTS.iter().any(|constant| found.value.eq_ignore_ascii_case(constant)),
        example: "password: null",
        near_miss: "password: null¤",
    },
    Exclusion {
        name: "mask",
        applies: |found| is_masked(found.value),
        example: "password=xxxxxxxx42",
        near_miss: "password=xxxx¤",
    },
    Exclusion {
        name: "encrypted value",
        applies: |found| starts_with_any(found.value, &ENCRYPTED),
        example: "password='EJ[1:¤:¤:¤]'",
        near_miss: "password=EJ¤",
    },
    Exclusion {
        name: "part of an encrypted value",
        applies: |found| is_in_ciphertext(found.before),
        example: "EJ[1:¤=:¤/4pw:¤]",
        near_miss: "EJ[1:¤=:¤],pw:¤",
    },
    Exclusion {
        name: "public value",
        applies: |found| starts_with_any(found.value, &PUBLIC),
        example: "WWW-Authenticate: NTLM TlRMTVNTUAAC¤",
        near_miss: "Authorization: NTLM TlRMTVNTUAAD¤",
    },
    Exclusion {
        name: "certificate or RSA public key in DER",
        applies: |found| is_public_der(found.value),
        example: "password=MIIDdTCCAl2g¤",
        near_miss: "password=MIIEvQIBADANBgkqhkiG9w0BAQEFAASC¤",
    },
    Exclusion {
        name: "public key of age",
        applies: |found| found.value.len() == 62 && found.value.starts_with("age1"),
        example: "secret: age1§§qzx8kq2vm7zt4rw9lc",
        near_miss: "secret: age1§",
    },
    Exclusion {
        name: "encrypted by Google Cloud KMS",
        applies: |found| found.value.len() >= 100 && found.value.starts_with("CiQA") && is_base64(found.value),
        example: "password: CiQA¤¤¤¤¤",
        near_miss: "password: CiQA¤",
    },
    Exclusion {
        name: "encrypted by Mule",
        applies: |found| is_enclosed_base64(found.value, "![", ']', 24),
        example: "password: '![¤¤]'",
        near_miss: "password: '![¤¤'",
    },
    Exclusion {
        name: "SealedSecret",
        applies: is_sealed,
        example: "password: AgB¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤=",
        near_miss: "password: AgB¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤¤=",
    },
    Exclusion {
        name: "encrypted by Maven or Jenkins",
        applies: |found| is_enclosed_base64(found.value, "{", '}', 44),
        example: "<password>{¤¤¤}</password>",
        near_miss: "<password>{¤}</password>",
    },
    Exclusion {
        name: "binary data",
        applies: |found| found.value.contains(char::is_control),
        example: "password='¤\u{1}'",
        near_miss: "password='¤é'",
    },
    Exclusion {
        name: "sentence",
        applies: |found| found.value.bytes().filter(|byte| *byte == b' ').count() > MAX_SPACES,
        example: "password: 'Choose one that you can remember'",
        near_miss: "password: 'gravel pelican anvil walnut'",
    },
    Exclusion {
        name: "part of an ARN",
        applies: |found| is_in_arn(found.before),
        example: "arn:aws:secretsmanager:eu-west-1:123456789012:secret:¤",
        near_miss: "arn:aws:iam::123456789012:root secret:¤",
    },
    Exclusion {
        name: "Ethereum address",
        applies: is_ethereum_address,
        example: "token: 0x§§",
        near_miss: "api_token: 0x§§",
    },
    Exclusion {
        name: "address of a Java array",
        applies: |found| found.value.strip_prefix("[C@").is_some_and(is_hex),
        example: "password=[C@6d06d69c",
        near_miss: "password=[C@¤",
    },
    Exclusion {
        name: "checksum of a Secret in a Helm chart",
        applies: |found| found.before.ends_with("checksum/"),
        example: "checksum/secret: §§",
        near_miss: "shop/secret: §§",
    },
    Exclusion {
        name: "output of go test",
        applies: |found| found.name == "PASS" && found.before.ends_with("--- "),
        example: "--- PASS: Test¤",
        near_miss: "- PASS: Test¤",
    },
    Exclusion {
        name: "checksum of a source file in a manifest",
        applies: |found| is_source_code(found.name),
        example: "\"token.js\": \"§§\"",
        near_miss: "\"js.token\": \"§§\"",
    },
    Exclusion {
        name: "line of /etc/passwd",
        applies: |found| is_account(found.value),
        example: "password='*:-2:-2:Nobody:/var/empty:/usr/bin/false'",
        near_miss: "password='¤:1:2'",
    },
    Exclusion {
        name: "type of an Office property",
        applies: |found| found.name.eq_ignore_ascii_case("lpwstr"),
        example: "<vt:lpwstr>§§</vt:lpwstr>",
        near_miss: "<vt:pw>§§</vt:pw>",
    },
    Exclusion {
        name: "stable fingerprint",
        applies: |found| found.value.strip_prefix("check-").is_some_and(|rest| rest.len() == 8 && is_hex(rest)),
        example: ".env:generic-password:check-9f27c41b",
        near_miss: "password:check-§",
    },
];

fn applying(text: &str, found: &Assignment) -> impl Iterator<Item = &'static Exclusion> {
    let (name, value) = (&text[found.name.clone()], &text[found.value.clone()]);
    let candidate = Candidate { before: &text[..found.name.start], name, value };
    EXCLUSIONS.iter().filter(move |exclusion| (exclusion.applies)(&candidate))
}

pub(super) fn is_excluded(text: &str, found: &Assignment) -> bool {
    applying(text, found).next().is_some()
}

/// Whether a value's own format shows that it is meant to be published.
pub(crate) fn is_encrypted_or_public(value: &str) -> bool {
    starts_with_any(value, &ENCRYPTED) || starts_with_any(value, &PUBLIC) || is_public_der(value) || is_account(value)
}

fn starts_with_any(value: &str, starts: &[&str]) -> bool {
    starts.iter().any(|start| value.starts_with(start))
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_base64(text: &str) -> bool {
    text.len().is_multiple_of(4) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
}

fn is_enclosed_base64(value: &str, opening: &str, closing: char, min_length: usize) -> bool {
    let encoded = value.strip_prefix(opening).and_then(|rest| rest.strip_suffix(closing)).unwrap_or_default();
    encoded.len() >= min_length && is_base64(encoded)
}

/// Both start with a sequence inside a sequence. A private key has its version number there.
fn is_public_der(value: &str) -> bool {
    let inner = value.as_bytes().strip_prefix(b"MII").and_then(|rest| rest.get(2..)).unwrap_or_default();
    matches!(inner, [b'D' | b'T' | b'j' | b'z', rest @ ..]
        if rest.starts_with(b"CC") || rest.starts_with(b"ANBgkqhkiG9w0BAQEFAAOC"))
}

/// A sealed value starts with the length of its encrypted session key, 512 or 256, and is longer than that key.
/// Real tokens can start alike, so a shorter value counts only near `encryptedData`.
fn is_sealed(Candidate { before, value, .. }: &Candidate<'_>) -> bool {
    let near = &before.as_bytes()[before.len().saturating_sub(MAX_SEALED_DISTANCE)..];
    let is_complete = || value.len() >= 708 && matches!(value.as_bytes()[2], b'A'..=b'D') && is_base64(value);
    value.len() > 300
        && starts_with_any(value, &["Ag", "AQ"])
        && ((value.starts_with("Ag") && is_complete()) || memchr::memmem::find(near, b"encryptedData").is_some())
}

/// On Ethereum, a token is a contract, and is identified by its address.
fn is_ethereum_address(Candidate { name, value, .. }: &Candidate<'_>) -> bool {
    let is_credential = || {
        let name = name.to_ascii_lowercase();
        ["api", "auth", "access", "secret", "pass", "pw", "private", "bearer"].iter().any(|word| name.contains(word))
    };
    value.len() == 42 && value.strip_prefix("0x").is_some_and(is_hex) && !is_credential()
}

/// Whether a value ends with the home folder and the shell of an account.
fn is_account(value: &str) -> bool {
    let mut fields = value.rsplit(':');
    let is_shell = |field: &str| field.starts_with('/') && field.contains("bin/");
    fields.next().is_some_and(is_shell) && fields.next().is_some_and(|home| home.starts_with('/'))
}

/// The fields of ejson and SOPS are base64, which can contain a keyword by chance.
fn is_in_ciphertext(before: &str) -> bool {
    let is_field_byte = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=:,_".contains(byte);
    let length = before.bytes().rev().take(LENGTHS.end).take_while(is_field_byte).count();
    ["EJ[", "ENC["].iter().any(|opening| before[..before.len() - length].ends_with(opening))
}

fn is_in_arn(before: &str) -> bool {
    let is_arn_byte = |byte: &u8| byte.is_ascii_alphanumeric() || b":-".contains(byte);
    let length = before.bytes().rev().take(MAX_ARN_PREFIX).take_while(is_arn_byte).count();
    before[before.len() - length..].starts_with("arn:aws")
}

/// Whether most of a value is a mask such as `xxxx`, or all of it a pattern such as `0b0b`.
fn is_masked(value: &str) -> bool {
    let masks = value.bytes().filter(|byte| b"xX*0".contains(byte)).count();
    let is_pattern = value.len() >= 16 && value.as_bytes().windows(3).all(|triple| triple[0] == triple[2]);
    is_pattern || masks * 3 > value.len() * 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exclusions that apply to the last assignment in a text.
    fn names(template: &str) -> Vec<&'static str> {
        let text = template.replace('¤', "x8Kq2Vm7Zt4Rw9Lc3Hn6").replace('§', "9f27c41be08d5a63f1c9");
        let lower = text.to_ascii_lowercase();
        let keywords = ["pass", "pw", "token", "secret", "auth"].into_iter().flat_map(|word| lower.match_indices(word));
        let found = keywords.flat_map(|(at, word)| crate::assignment::find(&text, at..at + word.len()));
        let found = found.max_by_key(|found| found.value.start).expect(template);
        applying(&text, &found).map(|exclusion| exclusion.name).collect()
    }

    #[test]
    fn each_exclusion_applies_to_its_example_and_none_to_its_near_miss() {
        for Exclusion { name, example, near_miss, .. } in EXCLUSIONS {
            assert_eq!(names(example), [*name], "{example}");
            assert_eq!(names(near_miss), [""; 0], "{near_miss}");
        }
    }
}
