//! Certificate verification, and the messages for its errors.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    SupportedProtocolVersion,
};
use webpki::EndEntityCert;

use crate::NODE;

pub(crate) const VERSIONS: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13, &rustls::version::TLS12];

/// The ALPN name of HTTP/2.
pub(crate) const HTTP2: &[u8] = b"h2";

/// A certificate's URI subject alternative names.
pub(crate) fn uris(cert: &CertificateDer<'_>) -> Result<Vec<String>, String> {
    let cert = EndEntityCert::try_from(cert).map_err(|e| format!("the certificate cannot be read: {e}"))?;
    Ok(cert.valid_uri_names().map(str::to_owned).collect())
}

/// Describes a verification error for an operator.
pub(crate) fn explain(error: &Error) -> String {
    let Error::InvalidCertificate(problem) = error else { return error.to_string() };
    match problem {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "the certificate has expired".into(),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the certificate is not valid yet: check this machine's clock".into()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the certificate is not signed by a trusted CA".into()
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("the certificate is not a node certificate: it lacks the DNS name {NODE}")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the certificate is missing an extended key usage: clients need clientAuth, and nodes also serverAuth"
                .into()
        }
        CertificateError::BadEncoding => "the certificate cannot be read".into(),
        _ => error.to_string(),
    }
}

/// Checks only that a client has the key of the certificate it presents.
/// [`crate::TlsConfig::verify_client`] checks the chain after the handshake,
/// so that a client with an invalid certificate gets an explanation instead of a closed connection.
#[derive(Debug)]
struct DeferredVerifier(WebPkiSupportedAlgorithms);

impl ClientCertVerifier for DeferredVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

/// The configuration for accepting connections.
pub(crate) fn server_config(own: Arc<CertifiedKey>, provider: Arc<CryptoProvider>) -> Result<ServerConfig, Error> {
    let verifier = Arc::new(DeferredVerifier(provider.signature_verification_algorithms));
    let config = ServerConfig::builder_with_provider(provider).with_protocol_versions(VERSIONS)?;
    let mut config =
        config.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![HTTP2.to_vec()];
    // Without session resumption, every connection presents its current certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
