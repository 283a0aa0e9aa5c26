//! The flags of the doors.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use gossip_core::coordination::Invalid;
use gossip_core::mutants::Planted;
use gossip_tls::{Credentials, Files};

use super::names::Names;
use super::{Auth, Locks};

/// Who is let in, and how.
#[derive(Args, Clone, Debug, Default)]
pub struct AuthArgs {
    /// Use TLS with this certificate (PEM), from `gossipctl certs node`. TLS files are reloaded when they change
    #[arg(long, env = "GOSSIP_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// The key of --tls-cert
    #[arg(long, env = "GOSSIP_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// The CA whose certificates nodes and callers must have
    #[arg(long, env = "GOSSIP_TLS_CA", value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// With --tls-cert: also take tokens (JWTs) that were signed with one of these keys, a JSON Web Key Set. Read again when it changes
    #[arg(long, env = "GOSSIP_TOKEN_KEYS", value_name = "FILE")]
    pub token_keys: Option<PathBuf>,
    /// The audience for which tokens must be made [default: gossip]
    #[arg(long, env = "GOSSIP_TOKEN_AUDIENCE", value_name = "NAME")]
    pub token_audience: Option<String>,
    /// What the subjects of tokens, and the URIs of certificates such as SPIFFE's, may do: a name and its roles on each line, as in
    /// `system:serviceaccount:search:crawler worker/search`. Read again when it changes
    #[arg(long, env = "GOSSIP_GRANTS", value_name = "FILE")]
    pub grants: Option<PathBuf>,
    /// With --tls-cert: also accept plaintext callers, with full access
    #[arg(long, env = "GOSSIP_PLAIN", value_enum)]
    pub plain: Option<Plain>,
    /// Without --tls-cert: confirm that every caller may do everything
    #[arg(long, env = "GOSSIP_INSECURE")]
    pub insecure: bool,
}

/// What becomes of connections without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Plain {
    /// They are served.
    Allow,
}

impl AuthArgs {
    /// The doors of the node of this name. Nothing is started yet.
    ///
    /// # Errors
    /// The flag that is at fault, and why.
    pub fn build(self, id: &str, planted: Planted) -> Result<Auth, Invalid> {
        let AuthArgs { tls_cert, tls_key, tls_ca, token_keys, token_audience, grants, plain, insecure } = self;
        let beside = [
            ("--plain", plain.is_some()),
            ("--token-keys", token_keys.is_some()),
            ("--token-audience", token_audience.is_some()),
            ("--grants", grants.is_some()),
        ];
        let given = [("--tls-cert", &tls_cert), ("--tls-key", &tls_key), ("--tls-ca", &tls_ca)];
        let missing = given.iter().find(|(_, file)| file.is_none()).map(|(flag, _)| *flag);
        let locks = match (tls_cert, tls_key, tls_ca) {
            (None, None, None) => match beside.iter().find(|(_, is_given)| *is_given) {
                Some((flag, _)) => {
                    return Err(Invalid::new(*flag, "says something only beside --tls-cert: without it all is plain"));
                }
                None => None,
            },
            (Some(cert), Some(key), Some(ca)) => {
                let files = Files { ca, own: Some((cert, key)) };
                let credentials = Credentials::node(format!("gossip:node/{id}"), files);
                let credentials = credentials.map_err(|e| Invalid::new(format!("--tls-{}", e.field), e.text))?;
                let names = Names::open(token_keys, grants, token_audience)?;
                Some(Locks { credentials, names, plain: plain == Some(Plain::Allow) })
            }
            _ => {
                let missing = missing.unwrap_or("--tls-cert");
                return Err(Invalid::new(missing, "is missing: TLS takes --tls-cert, --tls-key and --tls-ca"));
            }
        };
        if insecure && locks.is_some() {
            return Err(Invalid::new("--insecure", "contradicts --tls-cert: give one of them"));
        }
        Ok(Auth { locks, hands: None, insecure, planted })
    }
}
