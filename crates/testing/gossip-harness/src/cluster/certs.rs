//! TLS certificates for the nodes and clients, created with `gossipctl certs`.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use gossip_client::Tls;

use super::process::Environment;

/// A folder with a CA and its certificates.
#[derive(Debug)]
pub(super) struct Certs(pub(super) PathBuf);

impl Certs {
    /// Creates certificates for `nodes`, an operator and callers with fewer rights,
    /// using the `gossipctl` next to this program.
    pub(super) fn make(folder: PathBuf, nodes: &[&str]) -> Result<Certs> {
        std::fs::create_dir(&folder).with_context(|| format!("creating {}", folder.display()))?;
        let gossipctl =
            std::env::current_exe().context("finding this program's own folder")?.with_file_name("gossipctl");
        let clients = ["operator", "worker/*", "reader/*", "operator/other"].map(|role| vec!["client", role]);
        for what in [vec!["init"], [&["node"], nodes].concat()].into_iter().chain(clients) {
            let mut command = Command::new(&gossipctl);
            command.arg("certs").args(what).arg("--dir").arg(&folder).stdin(Stdio::null());
            let made = command.output().with_context(|| format!("starting {}", gossipctl.display()))?;
            if !made.status.success() {
                bail!("creating certificates: {}", String::from_utf8_lossy(&made.stderr).trim());
            }
        }
        Ok(Certs(folder))
    }

    /// The TLS flags for this node.
    pub(super) fn flags(&self, node: &str) -> Vec<String> {
        let flag = |flag: &str, file: &str| [flag.to_owned(), self.0.join(file).display().to_string()];
        let [cert, key] = ["crt", "key"].map(|ending| format!("{node}.{ending}"));
        [flag("--tls-ca", "ca.crt"), flag("--tls-cert", &cert), flag("--tls-key", &key)].concat()
    }

    /// The environment variables that pass the operator's certificate to our programs.
    pub(super) fn environment(&self) -> Environment {
        let files =
            [("GOSSIP_TLS_CA", "ca.crt"), ("GOSSIP_TLS_CERT", "operator.crt"), ("GOSSIP_TLS_KEY", "operator.key")];
        files.map(|(name, file)| (name, self.0.join(file))).into()
    }

    /// The operator's TLS credentials.
    pub(super) fn client(&self) -> Result<Tls> {
        let own = (self.0.join("operator.crt"), self.0.join("operator.key"));
        Ok(Tls::open(self.0.join("ca.crt"), Some(own))?)
    }
}
