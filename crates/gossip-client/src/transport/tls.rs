//! TLS and the client's credentials.

use std::env::var_os;
use std::path::PathBuf;

use gossip_tls::{Credentials, Dialer, Files, Problem};

use crate::error::Error;
use crate::transport::token::Token;

/// A client's TLS credentials, loaded from files such as the ones that `gossipctl certs` creates. The client reloads
/// the files when they change.
///
/// ```no_run
/// # async fn example(nodes: Vec<String>) -> Result<(), gossip_client::Error> {
/// use gossip_client::{Client, Options, Tls};
/// let tls = Tls::open("ca.crt", Some(("worker-search.crt", "worker-search.key")))?;
/// let client = Client::connect_tls(nodes, Options::tenant("search"), tls).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Tls {
    credentials: Credentials,
    token: Option<Token>,
}

impl Tls {
    /// Trusts node certificates signed by the CA in the file `ca`. `own` holds the paths of the client's certificate
    /// and key, in that order.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if a file cannot be used. The message includes the file's path.
    pub fn open(ca: impl Into<PathBuf>, own: Option<(impl Into<PathBuf>, impl Into<PathBuf>)>) -> Result<Tls, Error> {
        let own = own.map(|(cert, key)| (cert.into(), key.into()));
        let credentials = Credentials::client(Files { ca: ca.into(), own }).map_err(|problem| unusable(&problem))?;
        Ok(Tls { credentials, token: None })
    }

    /// Authenticates with the token (JWT) in this file instead of a certificate. The client reloads
    /// the file when it changes.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the file contains no token.
    pub fn with_token(self, file: impl Into<PathBuf>) -> Result<Tls, Error> {
        Ok(Tls { token: Some(Token::open(file.into())?), ..self })
    }

    /// Opens the files specified by `GOSSIP_TLS_CA`, `GOSSIP_TLS_CERT`, `GOSSIP_TLS_KEY` and `GOSSIP_TOKEN_FILE`.
    /// Returns `None` if none of them is set.
    ///
    /// # Errors
    /// As for [`Tls::open`] and [`Tls::with_token`]. It also fails for an incomplete set, such as a
    /// certificate without a key.
    pub fn from_env() -> Result<Option<Tls>, Error> {
        let [ca, cert, key, token] = ["GOSSIP_TLS_CA", "GOSSIP_TLS_CERT", "GOSSIP_TLS_KEY", "GOSSIP_TOKEN_FILE"]
            .map(|name| var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from));
        Tls::given(ca, cert, key, token)
    }

    /// Like [`Tls::from_env`], but takes the four paths as arguments.
    ///
    /// # Errors
    /// As for [`Tls::from_env`].
    pub fn given(
        ca: Option<PathBuf>,
        cert: Option<PathBuf>,
        key: Option<PathBuf>,
        token: Option<PathBuf>,
    ) -> Result<Option<Tls>, Error> {
        let missing = |what: &str| Err(Error::own("INVALID_ARGUMENT", true, format!("{what} is missing")));
        let tls = match (ca, cert, key) {
            (None, None, None) if token.is_none() => return Ok(None),
            (None, ..) => return missing("tls-ca: the file with the nodes' CA"),
            (Some(ca), None, None) => Tls::open(ca, None::<(PathBuf, PathBuf)>)?,
            (_, None, Some(_)) => return missing("tls-cert: the certificate of tls-key"),
            (_, Some(_), None) => return missing("tls-key: the key of tls-cert"),
            (Some(ca), Some(cert), Some(key)) => Tls::open(ca, Some((cert, key)))?,
        };
        match token {
            Some(file) => tls.with_token(file).map(Some),
            None => Ok(Some(tls)),
        }
    }

    pub(crate) fn apart(self) -> (Dialer, Option<Token>) {
        (Dialer::new(self.credentials), self.token)
    }
}

fn unusable(problem: &Problem) -> Error {
    Error::own("INVALID_ARGUMENT", true, format!("tls-{problem}"))
}
