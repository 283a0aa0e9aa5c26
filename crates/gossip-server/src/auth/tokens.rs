//! Verifies bearer tokens (JWTs) against the issuer's public keys.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, decode, decode_header};
use ring::signature as ring;
use serde::Deserialize;

use super::jwks::{Key, KeySet};

/// The allowed clock skew between the issuer and this node.
const LEEWAY_SECONDS: f64 = 60.0;

const EXPIRED: &str = "the token has expired";
const UNKNOWN_KEY: &str = "the token is signed with a key that this node does not know, or has ignored (--token-keys)";

/// A token that was valid when it was verified.
#[derive(Debug)]
pub(super) struct VerifiedToken {
    pub(super) subject: String,
    issuer: Option<String>,
    /// The expiry time, in seconds since 1970.
    expiry: f64,
    key: Arc<Key>,
}

/// Why a token was not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    /// No key verifies the signature, but a newer one might.
    #[error("{0}")]
    Unmatched(String),
    #[error("{0}")]
    Invalid(String),
}

#[derive(Deserialize)]
struct Claims {
    sub: String,
    exp: Option<f64>,
    nbf: Option<f64>,
    /// Of any type, because it matters only if an issuer is expected.
    #[serde(default)]
    iss: serde_json::Value,
}

impl Claims {
    /// The expiry time, if the token is valid now. jsonwebtoken cannot read fractional times while serde_json keeps
    /// the digits of numbers.
    fn check_times(&self) -> Result<f64, &'static str> {
        let expiry = self.exp.ok_or("the token lacks the claim \"exp\"")?;
        if has_expired(expiry) {
            return Err(EXPIRED);
        }
        if self.nbf.is_some_and(|start| start > unix_seconds() + LEEWAY_SECONDS) {
            return Err("the token is not valid yet: check this node's clock");
        }
        Ok(expiry)
    }
}

fn has_expired(expiry: f64) -> bool {
    unix_seconds() >= expiry + LEEWAY_SECONDS
}

fn unix_seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

impl VerifiedToken {
    /// Accepts the token only if it names the `expected` issuer, if there is one (RFC 8725, section 3.8).
    pub(super) fn issued_by(self, expected: Option<&str>) -> Result<Self, TokenError> {
        match (expected, &self.issuer) {
            (Some(_), None) => Err(TokenError::Invalid("the token lacks the claim \"iss\"".into())),
            (Some(expected), Some(named)) if named != expected => {
                Err(TokenError::Invalid(format!("the token's issuer is {named:?}, but must be {expected:?}")))
            }
            _ => Ok(self),
        }
    }

    /// Checks that the token has not expired since, and that its key is still trusted.
    pub(super) fn recheck(&self, keys: &KeySet) -> Result<(), &'static str> {
        if has_expired(self.expiry) {
            return Err(EXPIRED);
        }
        if keys.keys.contains(&self.key) { Ok(()) } else { Err(UNKNOWN_KEY) }
    }
}

/// Verifies a token's signature and claims.
pub(super) fn verify(token: &str, keys: &KeySet, audience: &str) -> Result<VerifiedToken, TokenError> {
    // This fails only if the provider is already installed.
    let _ = RING.install_default();
    let header = decode_header(token).map_err(|error| TokenError::Invalid(explain(&error, audience)))?;
    let mut validation = Validation::new(header.alg);
    // `check_times` does this.
    validation.validate_exp = false;
    validation.set_audience(&[audience]);
    validation.set_required_spec_claims(&["sub", "aud"]);
    let mut problem = None;
    // `kid` is optional in both the token and the key.
    for key in keys.keys.iter().filter(|key| header.kid.is_none() || key.id.is_none() || key.id == header.kid) {
        if !key.algorithms.contains(&header.alg) {
            problem.get_or_insert(format!("the token uses {:?}, but the key allows {:?}", header.alg, key.algorithms));
            continue;
        }
        match decode::<Claims>(token, &key.decoding_key(), &validation).map(|token| token.claims) {
            Ok(claims) => {
                let expiry = claims.check_times().map_err(|problem| TokenError::Invalid(problem.into()))?;
                let issuer = claims.iss.as_str().map(str::to_owned);
                return Ok(VerifiedToken { subject: claims.sub, issuer, expiry, key: Arc::clone(key) });
            }
            Err(error) if *error.kind() == ErrorKind::InvalidSignature => problem = Some(explain(&error, audience)),
            Err(error) => return Err(TokenError::Invalid(explain(&error, audience))),
        }
    }
    Err(TokenError::Unmatched(problem.unwrap_or_else(|| UNKNOWN_KEY.into())))
}

fn explain(error: &Error, audience: &str) -> String {
    match error.kind() {
        ErrorKind::InvalidAudience => format!("the token is for another service: its audience must be {audience:?}"),
        ErrorKind::MissingRequiredClaim(claim) => format!("the token lacks the claim {claim:?}"),
        ErrorKind::InvalidSignature => "the token's signature is invalid".into(),
        _ => format!("the token cannot be read: {error}"),
    }
}

/// Verifies signatures with ring, which the project already uses for TLS.
static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() })),
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match (self.key.kind(), self.algorithm) {
            (DecodingKeyKind::RsaModulusExponent { n, e }, algorithm) => {
                let rules = match algorithm {
                    Algorithm::RS256 => &ring::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &ring::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &ring::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &ring::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &ring::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &ring::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(signature::Error::new()),
                };
                ring::RsaPublicKeyComponents { n, e }.verify(rules, message, signature)
            }
            (DecodingKeyKind::SecretOrDer(key), algorithm) => {
                let rules: &dyn ring::VerificationAlgorithm = match algorithm {
                    Algorithm::ES256 => &ring::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &ring::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &ring::ED25519,
                    _ => return Err(signature::Error::new()),
                };
                ring::UnparsedPublicKey::new(rules, key).verify(message, signature)
            }
        };
        verified.map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
    use serde_json::{Value, json};

    use super::*;

    const KEYS: &str = include_str!("testdata/keys.json");
    const TOKENS: &str = include_str!("testdata/tokens.txt");

    #[test]
    fn rsa_and_ecdsa_tokens_are_verified() {
        let keys = KeySet::parse(KEYS).unwrap();
        for token in TOKENS.lines() {
            assert_eq!(verify(token, &keys, "gossip").unwrap().subject, "svc");
            assert!(verify(token, &keys, "other").unwrap_err().to_string().contains("must be \"other\""));
            let (signed, signature) = token.rsplit_once('.').unwrap();
            let other = format!("{signed}.{}{}", if signature.starts_with('A') { 'B' } else { 'A' }, &signature[1..]);
            assert!(
                verify(&other, &keys, "gossip").unwrap_err().to_string().contains("signature is invalid"),
                "{other}"
            );
        }
    }

    #[test]
    fn unsigned_and_forged_tokens_are_rejected() {
        let keys = KeySet::parse(KEYS).unwrap();
        let claims = TOKENS.split('.').nth(1).unwrap();
        let forge = |header: &str, signature: &str| format!("{}.{claims}.{signature}", BASE64.encode(header));
        for token in [
            forge(r#"{"alg":"none"}"#, ""),
            forge(r#"{"alg":"HS256","kid":"o"}"#, "c2VjcmV0"),
            forge(r#"{"alg":"HS256","kid":"r"}"#, "c2VjcmV0"),
            forge(r#"{"alg":"ES384","kid":"e"}"#, "c2VjcmV0"),
            forge(r#"{"alg":"RS256","kid":"unknown"}"#, "c2VjcmV0"),
            "a.b.c".into(),
            String::new(),
        ] {
            assert!(verify(&token, &keys, "gossip").unwrap_err().to_string().starts_with("the token"), "{token}");
        }
        for (json, words) in
            [("", "not a JSON Web Key Set"), ("{\"keys\":[]}", "no public key"), ("[]", "not a JSON Web")]
        {
            assert!(KeySet::parse(json).unwrap_err().contains(words), "{json}");
        }
    }

    /// The test keys with one field of the RSA key replaced, and a token signed with that key.
    fn with_rsa_field(field: &str, value: Value) -> (KeySet, &'static str) {
        let mut keys: Value = serde_json::from_str(KEYS).unwrap();
        keys["keys"][0][field] = value;
        let token = TOKENS.lines().find(|token| decode_header(token).unwrap().alg == Algorithm::RS256).unwrap();
        (KeySet::parse(&keys.to_string()).unwrap(), token)
    }

    #[test]
    fn keys_are_accepted_as_issuers_encode_them() {
        let keys: Value = serde_json::from_str(KEYS).unwrap();
        let modulus = BASE64.decode(keys["keys"][0]["n"].as_str().unwrap()).unwrap();
        for (field, value) in [
            ("n", json!(BASE64.encode([&[0], &modulus[..]].concat()))),
            ("n", json!(base64::prelude::BASE64_STANDARD.encode(&modulus))),
            ("e", json!("AAEAAQ==")),
            ("kid", Value::Null),
            ("alg", json!("RS256")),
            ("key_ops", json!(["verify"])),
            ("x5c", json!([])),
        ] {
            let (keys, token) = with_rsa_field(field, value);
            assert_eq!(verify(token, &keys, "gossip").unwrap().subject, "svc", "{field}");
        }
    }

    #[test]
    fn a_key_is_used_only_as_it_allows_and_every_ignored_key_is_reported() {
        let (keys, token) = with_rsa_field("alg", json!("PS256"));
        assert!(
            verify(token, &keys, "gossip").unwrap_err().to_string().contains("uses RS256, but the key allows [PS256]")
        );
        for (field, value, reason) in [
            ("use", json!("enc"), "\"use\" is \"enc\""),
            ("key_ops", json!(["encrypt"]), "lack \"verify\""),
            ("alg", json!("RSA-OAEP"), "\"RSA-OAEP\" is not"),
            ("kty", json!("AKP"), "key type \"AKP\""),
            ("n", json!("AQAB"), "24 bits"),
            ("n", json!(7), "invalid type"),
            ("n", Value::Null, "has no \"n\""),
        ] {
            let (keys, token) = with_rsa_field(field, value);
            assert_eq!(verify(token, &keys, "gossip").unwrap_err().to_string(), UNKNOWN_KEY);
            assert!(keys.ignored[0].starts_with("key 1 (kid \"r\")") && keys.ignored[0].contains(reason), "{keys:?}");
            assert!(keys.ignored[1].contains("shared secret"), "{keys:?}");
        }
    }
}
