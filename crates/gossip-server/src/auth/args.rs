//! Command-line flags for TLS, tokens and grants.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use gossip_core::coordination::Invalid;
use gossip_core::mutants::Planted;
use gossip_tls::{Credentials, Files};

use super::policy::{Keys, Policy};
use super::reload::flag_error;
use super::{Auth, Tls};

/// The flags for TLS and authentication.
#[derive(Args, Clone, Debug, Default)]
pub struct AuthArgs {
    /// Use TLS with this certificate (PEM), from `gossipctl certs node`. TLS files are reloaded when they change
    #[arg(long, env = "GOSSIP_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// The key of --tls-cert
    #[arg(long, env = "GOSSIP_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// Trust nodes and clients whose certificates this CA signed
    #[arg(long, env = "GOSSIP_TLS_CA", value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// With --tls-cert: also accept tokens (JWTs) signed by a key in this JSON Web Key Set, a file or an https:// URL.
    /// Reloaded when it changes
    #[arg(long, env = "GOSSIP_TOKEN_KEYS", value_name = "FILE|URL")]
    pub token_keys: Option<PathBuf>,
    /// Trust only this CA (PEM) for the URL in --token-keys [default: the system's CAs]
    #[arg(long, env = "GOSSIP_TOKEN_KEYS_CA", value_name = "FILE")]
    pub token_keys_ca: Option<PathBuf>,
    /// Send the bearer token in this file to the URL in --token-keys
    #[arg(long, env = "GOSSIP_TOKEN_KEYS_BEARER", value_name = "FILE")]
    pub token_keys_bearer: Option<PathBuf>,
    /// The audience that tokens must have [default: gossip]
    #[arg(long, env = "GOSSIP_TOKEN_AUDIENCE", value_name = "NAME")]
    pub token_audience: Option<String>,
    /// The issuer (`iss`) that tokens must name. Required with a URL in --token-keys [default: any]
    #[arg(long, env = "GOSSIP_TOKEN_ISSUER", value_name = "NAME")]
    pub token_issuer: Option<String>,
    /// Maps token subjects and certificate URIs, such as SPIFFE IDs, to roles. Each line has a subject and its roles,
    /// as in `system:serviceaccount:search:crawler worker/search`. Reloaded when it changes
    #[arg(long, env = "GOSSIP_GRANTS", value_name = "FILE")]
    pub grants: Option<PathBuf>,
    /// With --tls-cert: also accept plaintext callers, with full access
    #[arg(long, env = "GOSSIP_PLAIN", value_enum)]
    pub plain: Option<Plain>,
    /// Listen beyond loopback without --tls-cert, and give every caller full access
    #[arg(long, env = "GOSSIP_INSECURE")]
    pub insecure: bool,
}

/// How plaintext connections are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Plain {
    /// Accept them
    Allow,
}

impl AuthArgs {
    /// Loads the credential files for the node named `id`.
    ///
    /// # Errors
    /// The error identifies the invalid flag.
    pub fn build(self, id: &str, planted: Planted) -> Result<Auth, Invalid> {
        let AuthArgs { tls_cert, tls_key, tls_ca, token_keys, token_audience, grants, plain, insecure, .. } = self;
        let need_tls = [
            ("--plain", plain.is_some()),
            ("--token-keys", token_keys.is_some()),
            ("--token-keys-ca", self.token_keys_ca.is_some()),
            ("--token-keys-bearer", self.token_keys_bearer.is_some()),
            ("--token-audience", token_audience.is_some()),
            ("--token-issuer", self.token_issuer.is_some()),
            ("--grants", grants.is_some()),
        ];
        let given = [("--tls-cert", &tls_cert), ("--tls-key", &tls_key), ("--tls-ca", &tls_ca)];
        let missing = given.iter().find(|(_, file)| file.is_none()).map(|(flag, _)| *flag);

        let tls = match (tls_cert, tls_key, tls_ca) {
            (None, None, None) => match need_tls.iter().find(|(_, is_given)| *is_given) {
                Some((flag, _)) => {
                    return Err(Invalid::new(*flag, "requires --tls-cert"));
                }
                None => None,
            },
            (Some(cert), Some(key), Some(ca)) => {
                let files = Files { ca, own: Some((cert, key)) };
                let credentials = Credentials::node(format!("gossip:node/{id}"), files);
                let credentials = credentials.map_err(flag_error)?;
                let keys = Keys::open(token_keys, self.token_keys_ca, self.token_keys_bearer)?;
                let policy = Policy::open(keys, grants, token_audience, self.token_issuer)?;
                Some(Tls {
                    credentials,
                    policy,
                    clients: Default::default(),
                    allows_plaintext: plain == Some(Plain::Allow),
                })
            }
            _ => {
                let missing = missing.unwrap_or("--tls-cert");
                return Err(Invalid::new(missing, "is missing: TLS requires --tls-cert, --tls-key and --tls-ca"));
            }
        };

        if insecure && tls.is_some() {
            return Err(Invalid::new("--insecure", "cannot be used with --tls-cert"));
        }
        Ok(Auth { tls, insecure, planted, ..Auth::default() })
    }
}
