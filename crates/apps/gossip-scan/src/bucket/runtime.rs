//! Provides `reqsign` with our HTTP client, hashes and file access. Its futures block, so they need no async runtime.

use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{Context, Error, FileRead, HttpSend, OsEnv, Result};
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use ureq::http::{Method, Request, Response, Uri};

/// The size limit for a response from a credential service.
const MAX_RESPONSE: u64 = 1 << 20;

pub(super) fn context(agent: &ureq::Agent) -> Context {
    Context::new().with_env(OsEnv).with_file_read(Files).with_crypto(Crypto).with_http_send(Http(agent.clone()))
}

/// Whether a URL refers to this machine, or to a credential service that only this machine can reach.
pub(super) fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2],
        Err(_) => host == "localhost",
    }
}

#[derive(Debug)]
struct Http(ureq::Agent);

impl Http {
    fn run(&self, request: Request<impl ureq::AsSendBody>) -> std::result::Result<Response<Bytes>, ureq::Error> {
        // A proxy would see the credentials, or return its own machine's credentials.
        let request =
            if is_local(request.uri()) { self.0.configure_request(request).proxy(None).build() } else { request };
        let (head, body) = self.0.run(request)?.into_parts();
        Ok(Response::from_parts(head, body.into_with_config().limit(MAX_RESPONSE).read_to_vec()?.into()))
    }
}

impl HttpSend for Http {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let response = match head.method {
            Method::GET => self.run(Request::from_parts(head, ())),
            _ => self.run(Request::from_parts(head, &body[..])),
        };
        response.map_err(|error| Error::unexpected(error.to_string()).set_retryable(true))
    }
}

#[derive(Debug)]
struct Files;

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        std::fs::read(path).map_err(|error| Error::config_invalid(format!("{path}: {error}")))
    }
}

/// Signature Version 4 needs only SHA-256.
#[derive(Debug)]
pub(super) struct Crypto;

impl CryptoProvider for Crypto {
    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        Ok(Sha256::digest(input).into())
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        let mac = Hmac::<Sha256>::new_from_slice(key).map_err(|error| Error::unexpected(error.to_string()))?;
        Ok(mac.chain_update(input).finalize().into_bytes().into())
    }

    fn sha1(&self, _: &[u8]) -> Result<[u8; 20]> {
        Err(Error::config_invalid("SHA-1 is not supported"))
    }

    fn hmac_sha1(&self, _: &[u8], _: &[u8]) -> Result<[u8; 20]> {
        Err(Error::config_invalid("SHA-1 is not supported"))
    }
}
