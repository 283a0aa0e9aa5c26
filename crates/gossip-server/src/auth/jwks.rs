//! Reads a JSON Web Key Set (RFC 7517). Issuers deviate from the standard's encoding, so each key is normalized first.

use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::DecodingKey;
use serde::Deserialize;
use serde_json::Value;

/// The keys that can verify tokens.
#[derive(Debug, Default)]
pub(super) struct KeySet {
    /// The usable keys. Empty before the first fetch from an issuer, and while a file is unusable.
    pub(super) keys: Vec<Arc<Key>>,
    /// The unusable entries, each with the reason.
    pub(super) ignored: Vec<String>,
    /// When the keys were requested from the issuer. `None` for a file.
    pub(super) requested_at: Option<Instant>,
}

/// A public key for signatures.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) id: Option<String>,
    /// The algorithms that both the key's type and its `alg` allow.
    pub(super) algorithms: Vec<Algorithm>,
    material: Material,
}

#[derive(Debug, PartialEq, Eq)]
enum Material {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    EcPoint(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Deserialize)]
struct Entry {
    kty: String,
    kid: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    pub(super) fn parse(json: &str) -> Result<Self, String> {
        Self::parse_from("the file", json)
    }

    /// `source` is the subject of the error messages.
    pub(super) fn parse_from(source: &str, json: &str) -> Result<Self, String> {
        let not_a_set = |problem: &dyn std::fmt::Display| format!("{source} is not a JSON Web Key Set: {problem}");
        let document: Value = serde_json::from_str(json).map_err(|e| not_a_set(&e))?;
        let entries = document["keys"].as_array().ok_or_else(|| not_a_set(&"it has no \"keys\" array"))?;
        let mut set = KeySet::default();
        for (number, entry) in (1..).zip(entries) {
            match Entry::deserialize(entry).map_err(|e| e.to_string()).and_then(Key::new) {
                Ok(key) => set.keys.push(Arc::new(key)),
                Err(problem) => set.ignored.push(format!("key {number} (kid {}) is ignored: {problem}", entry["kid"])),
            }
        }
        if set.keys.is_empty() {
            let reasons: String = set.ignored.iter().map(|entry| format!("; {entry}")).collect();
            return Err(format!(
                "{source} contains no public key for signatures (RSA, P-256, P-384 or Ed25519){reasons}"
            ));
        }
        Ok(set)
    }
}

impl Key {
    fn new(entry: Entry) -> Result<Key, String> {
        if let Some(purpose) = entry.r#use.as_deref().filter(|purpose| !matches!(*purpose, "sig" | "" | "jwt-svid")) {
            return Err(format!("its \"use\" is {purpose:?}, not \"sig\""));
        }
        if entry.key_ops.as_ref().is_some_and(|ops| !ops.is_empty() && !ops.iter().any(|op| op == "verify")) {
            return Err("its \"key_ops\" lack \"verify\"".into());
        }
        let point =
            |size| Ok::<_, String>([vec![4], padded("x", &entry.x, size)?, padded("y", &entry.y, size)?].concat());
        let (material, mut algorithms) = match (&entry.kty[..], entry.crv.as_deref().unwrap_or_default()) {
            ("RSA", _) => (rsa(&entry)?, vec![RS256, RS384, RS512, PS256, PS384, PS512]),
            ("EC", "P-256") => (Material::EcPoint(point(32)?), vec![ES256]),
            ("EC", "P-384") => (Material::EcPoint(point(48)?), vec![ES384]),
            ("OKP", "Ed25519") => (Material::Ed25519(padded("x", &entry.x, 32)?), vec![EdDSA]),
            ("oct", _) => return Err("it is a shared secret, with which any node could issue tokens".into()),
            ("EC" | "OKP", curve) => return Err(format!("the curve {curve:?} is not supported")),
            (other, _) => return Err(format!("the key type {other:?} is not supported")),
        };
        if let Some(name) = entry.alg.as_deref().filter(|name| !name.is_empty()) {
            let named = if name == "Ed25519" { Some(EdDSA) } else { name.parse().ok() };
            algorithms.retain(|algorithm| Some(*algorithm) == named);
            if algorithms.is_empty() {
                return Err(format!("its \"alg\" {name:?} is not a supported signature algorithm for this key"));
            }
        }
        Ok(Key { id: entry.kid, algorithms, material })
    }

    pub(super) fn decoding_key(&self) -> DecodingKey {
        match &self.material {
            Material::Rsa { modulus, exponent } => DecodingKey::from_rsa_raw_components(modulus, exponent),
            Material::EcPoint(point) => DecodingKey::from_ec_der(point),
            Material::Ed25519(key) => DecodingKey::from_ed_der(key),
        }
    }
}

fn rsa(entry: &Entry) -> Result<Material, String> {
    let modulus = integer("n", &entry.n)?;
    if !(256..=1024).contains(&modulus.len()) {
        return Err(format!("it has {} bits; RSA keys need 2048 to 8192", modulus.len() * 8));
    }
    Ok(Material::Rsa { modulus, exponent: integer("e", &entry.e)? })
}

/// Decodes a big-endian number.
/// Some issuers use padded standard base64, and Java adds a leading zero, which ring rejects.
fn integer(field: &str, text: &Option<String>) -> Result<Vec<u8>, String> {
    let text = text.as_deref().ok_or_else(|| format!("it has no {field:?}"))?;
    let text = text.replace('+', "-").replace('/', "_").replace(['=', ' ', '\r', '\n'], "");
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|e| format!("its {field:?} is not base64: {e}"))?;
    Ok(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Decodes a number of a fixed size. Some issuers drop its leading zeros.
fn padded(field: &str, text: &Option<String>, size: usize) -> Result<Vec<u8>, String> {
    let bytes = integer(field, text)?;
    let zeros = size.checked_sub(bytes.len()).ok_or_else(|| format!("its {field:?} is too long for the curve"))?;
    Ok([vec![0; zeros], bytes].concat())
}
