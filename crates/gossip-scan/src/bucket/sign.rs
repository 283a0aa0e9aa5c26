//! Signature Version 4: how a store knows who asks.

use crate::item::hex;
use hmac::{Hmac, Mac};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};
use std::time::SystemTime;

/// What is not escaped in a signed address.
const VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH: &AsciiSet = &VALUE.remove(b'/');

#[derive(Clone)]
pub(super) struct Keys {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) token: Option<String>,
    /// Where they are from, for messages.
    pub(super) from: String,
}

pub(super) fn encode_path(path: &str) -> String {
    utf8_percent_encode(path, PATH).to_string()
}

/// The settings of a query in the order in which they are signed.
pub(super) fn encode_query(query: &[(&str, &str)]) -> String {
    let encode = |text| utf8_percent_encode(text, VALUE);
    let mut pairs: Vec<String> =
        query.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    pairs.sort();
    pairs.join("&")
}

/// What is signed of a question.
pub(super) struct Unsigned<'a> {
    pub(super) method: &'a str,
    pub(super) host: &'a str,
    /// Both encoded.
    pub(super) path: &'a str,
    pub(super) query: &'a str,
    pub(super) body: &'a [u8],
}

impl Unsigned<'_> {
    /// The headers by which the store knows who asks. They hold for some minutes.
    pub(super) fn sign(&self, keys: &Keys, region: &str, now: SystemTime) -> Vec<(&'static str, String)> {
        let second = humantime::format_rfc3339_seconds(now).to_string().replace(['-', ':'], "");
        let day = &second[..8];
        let body = hex(&Sha256::digest(self.body));
        let mut headers = vec![("x-amz-content-sha256", body.clone()), ("x-amz-date", second.clone())];
        headers.extend(keys.token.clone().map(|token| ("x-amz-security-token", token)));

        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let names: String = headers.iter().map(|(name, _)| format!(";{name}")).collect();
        let Self { method, host, path, query, .. } = self;
        let signed = format!("{method}\n{path}\n{query}\nhost:{host}\n{lines}\nhost{names}\n{body}");
        let scope = format!("{day}/{region}/s3/aws4_request");
        let text = format!("AWS4-HMAC-SHA256\n{second}\n{scope}\n{}", hex(&Sha256::digest(signed)));
        let steps = [day, region, "s3", "aws4_request", &text];
        let signature = steps.iter().fold(format!("AWS4{}", keys.secret).into_bytes(), |key, step| mac(&key, step));
        let (id, signature) = (&keys.id, hex(&signature));
        let authorization =
            format!("AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders=host{names}, Signature={signature}");
        headers.push(("authorization", authorization));
        headers
    }
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    let Ok(mac) = Hmac::<Sha256>::new_from_slice(key) else { unreachable!("a key may have any length") };
    mac.chain_update(text).finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of a listing in the documentation of Signature Version 4.
    #[test]
    fn the_documented_example_has_its_signature() {
        let keys = Keys {
            id: "AKIAIOSFODNN7EXAMPLE".into(),
            secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into(),
            token: None,
            from: String::new(),
        };
        let query = encode_query(&[("prefix", "J"), ("max-keys", "2")]);
        let unsigned =
            Unsigned { method: "GET", host: "examplebucket.s3.amazonaws.com", path: "/", query: &query, body: b"" };
        let now = humantime::parse_rfc3339("2013-05-24T00:00:00Z").expect("a time");
        let headers = unsigned.sign(&keys, "us-east-1", now);
        let (_, last) = headers.last().expect("headers");
        assert!(last.ends_with("Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"), "{last}");
    }

    #[test]
    fn keys_are_escaped_and_not_tidied_up() {
        assert_eq!(encode_path("//a/../b c+ü%"), "//a/../b%20c%2B%C3%BC%25");
        assert_eq!(encode_query(&[("b", "/ "), ("a", "")]), "a=&b=%2F%20");
    }
}
