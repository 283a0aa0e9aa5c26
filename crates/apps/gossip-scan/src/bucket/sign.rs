//! Encodes and signs requests with AWS Signature Version 4.

use super::BucketError;
use super::credentials::Keys;
use super::request::Failure;
use crate::item::hex;
use futures::executor::block_on;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqsign_aws_v4::{Credential, RequestSigner};
use reqsign_core::{Context, SignRequest};
use sha2::{Digest, Sha256};
use ureq::http::request::Parts;

/// The characters that are percent-encoded in a signed URL.
const VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH: &AsciiSet = &VALUE.remove(b'/');

pub(super) fn encode_path(path: &str) -> String {
    utf8_percent_encode(path, PATH).to_string()
}

pub(super) fn encode_query(query: &[(&str, &str)]) -> String {
    let encode = |text| utf8_percent_encode(text, VALUE);
    let mut pairs: Vec<String> =
        query.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    pairs.sort();
    pairs.join("&")
}

/// Adds the authentication headers. The signature covers the body, and the headers that `head` already has.
pub(super) fn sign(context: &Context, head: &mut Parts, body: &[u8], keys: &Keys, region: &str) -> Result<(), Failure> {
    // The store decides whether credentials have expired, because our clock may be wrong.
    let credential = Credential { expires_in: None, ..keys.credential.clone() };
    let mut add_headers = || {
        head.headers.insert("x-amz-content-sha256", hex(&Sha256::digest(body)).parse()?);
        block_on(RequestSigner::new("s3", region).sign_request(context, head, Some(&credential), None))
    };
    add_headers().map_err(|error| {
        Failure::Permanent(BucketError::Store(format!(
            "cannot sign with the credentials from {}: {error}",
            keys.origin
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::runtime::Crypto;
    use reqsign_aws_core::signing::{SigV4SigningOptions, sign_request_parts};
    use reqsign_aws_v4::{EMPTY_STRING_SHA256, PercentEncodingMode};

    /// Uses the listing example from the Signature Version 4 documentation. Only the lower-level function accepts a timestamp.
    #[test]
    fn the_documented_example_has_its_signature() {
        let credential = Credential {
            access_key_id: "AKIAIOSFODNN7EXAMPLE".into(),
            secret_access_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into(),
            ..Credential::default()
        };
        let query = encode_query(&[("prefix", "J"), ("max-keys", "2")]);
        let request = ureq::http::Request::get(format!("https://examplebucket.s3.amazonaws.com/?{query}"));
        let request = request.header("x-amz-content-sha256", EMPTY_STRING_SHA256).body(());
        let (mut head, ()) = request.expect("a request").into_parts();
        let options = SigV4SigningOptions {
            service: "s3",
            region: "us-east-1",
            percent_encoding_mode: PercentEncodingMode::Single,
            uses_s3_express_session_token: false,
        };
        let now = "2013-05-24T00:00:00Z".parse().expect("a time");
        sign_request_parts(&Crypto, &mut head, &credential, None, now, options).expect("a signature");
        let header = head.headers["authorization"].to_str().expect("text");
        assert!(header.ends_with("=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"), "{header}");
    }

    #[test]
    fn keys_are_escaped_but_not_normalized() {
        assert_eq!(encode_path("//a/../b c+ü%"), "//a/../b%20c%2B%C3%BC%25");
        assert_eq!(encode_query(&[("b", "/ "), ("a", "")]), "a=&b=%2F%20");
    }
}
