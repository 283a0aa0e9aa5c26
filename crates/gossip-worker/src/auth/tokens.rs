//! Tokens of callers without certificates: JWTs, held against the public keys of those who make them. The node asks nobody.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, JwkSet};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Validation, decode, decode_header};
use ring::signature as ring;
use serde::Deserialize;

/// The keys of a JSON Web Key Set, each with its id.
#[derive(Debug)]
pub(super) struct Keys(Vec<(Option<String>, DecodingKey)>);

/// What a token says.
#[derive(Debug, Deserialize)]
pub(super) struct Claims {
    /// Whose it is.
    pub(super) sub: String,
    /// Until when it counts, in seconds since 1970.
    pub(super) exp: f64,
}

impl Keys {
    pub(super) fn read(json: &[u8]) -> Result<Self, String> {
        // Refused from the second time on: it is there already.
        let _ = RING.install_default();
        let set: JwkSet = serde_json::from_slice(json).map_err(|e| format!("it is no JSON Web Key Set: {e}"))?;
        // Whoever can check a token with a shared secret can make one too.
        let key = |jwk: &Jwk| DecodingKey::from_jwk(jwk).ok().filter(|key| key.family() != AlgorithmFamily::Hmac);
        let keys: Vec<_> = set.keys.iter().filter_map(|jwk| Some((jwk.common.key_id.clone(), key(jwk)?))).collect();
        if keys.is_empty() {
            return Err("it holds no public key (RSA, P-256, P-384 or Ed25519)".into());
        }
        Ok(Keys(keys))
    }

    /// What a good token says.
    ///
    /// # Errors
    /// Why it is none, for whoever shows it.
    pub(super) fn verify(&self, token: &str, audience: &str) -> Result<Claims, String> {
        let header = decode_header(token).map_err(|error| words(&error, audience))?;
        let mut problem = "the token is signed with a key that this node does not know (--token-keys)".to_owned();
        for (id, key) in &self.0 {
            if header.kid.is_some() && *id != header.kid || key.family() != header.alg.family() {
                continue;
            }
            let mut rules = Validation::new_for_family(key.family());
            rules.validate_nbf = true;
            rules.set_audience(&[audience]);
            rules.set_required_spec_claims(&["exp", "sub", "aud"]);
            match decode::<Claims>(token, key, &rules) {
                Ok(token) => return Ok(token.claims),
                Err(error) => problem = words(&error, audience),
            }
        }
        Err(problem)
    }
}

fn words(error: &Error, audience: &str) -> String {
    match error.kind() {
        ErrorKind::ExpiredSignature => "the token has expired".into(),
        ErrorKind::ImmatureSignature => "the token is not valid yet: does this node's clock go right?".into(),
        ErrorKind::InvalidAudience => format!("the token is made for others: its audience must be {audience:?}"),
        ErrorKind::MissingRequiredClaim(claim) => format!("the token lacks {claim:?}"),
        ErrorKind::InvalidSignature => "the token's signature is not that of the key which it names".into(),
        _ => format!("the token cannot be read: {error}"),
    }
}

/// Ring checks signatures, as everywhere in the project.
static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(Check { algorithm: *algorithm, key: key.clone() })),
    key_utils: KeyUtils::new_unimplemented(),
};

struct Check {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for Check {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for Check {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let fits = match (self.key.kind(), self.algorithm) {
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
        fits.map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;

    use super::*;

    const KEYS: &str = include_str!("testdata/keys.json");
    const TOKENS: &str = include_str!("testdata/tokens.txt");

    #[test]
    fn tokens_of_each_usual_kind_are_read() {
        let keys = Keys::read(KEYS.as_bytes()).unwrap();
        for token in TOKENS.lines() {
            assert_eq!(keys.verify(token, "gossip").unwrap().sub, "svc");
            assert!(keys.verify(token, "other").unwrap_err().contains("must be \"other\""));
            let (signed, signature) = token.rsplit_once('.').unwrap();
            let other = format!("{signed}.{}{}", if signature.starts_with('A') { 'B' } else { 'A' }, &signature[1..]);
            assert!(keys.verify(&other, "gossip").unwrap_err().contains("signature is not that"), "{other}");
        }
    }

    #[test]
    fn what_anybody_could_have_made_is_refused() {
        let keys = Keys::read(KEYS.as_bytes()).unwrap();
        let claims = TOKENS.split('.').nth(1).unwrap();
        let made = |header: &str, signature: &str| format!("{}.{claims}.{signature}", BASE64.encode(header));
        for token in [
            made(r#"{"alg":"none"}"#, ""),
            made(r#"{"alg":"HS256","kid":"o"}"#, "c2VjcmV0"),
            made(r#"{"alg":"HS256","kid":"r"}"#, "c2VjcmV0"),
            made(r#"{"alg":"ES384","kid":"e"}"#, "c2VjcmV0"),
            made(r#"{"alg":"RS256","kid":"unknown"}"#, "c2VjcmV0"),
            "a.b.c".into(),
            String::new(),
        ] {
            assert!(keys.verify(&token, "gossip").unwrap_err().starts_with("the token"), "{token}");
        }
        for (json, words) in [("", "no JSON Web Key Set"), ("{\"keys\":[]}", "no public key"), ("[]", "no JSON Web")] {
            assert!(Keys::read(json.as_bytes()).unwrap_err().contains(words), "{json}");
        }
    }
}
