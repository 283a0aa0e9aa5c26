//! The flags of every subcommand, and the client and the output that they select.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use gossip_client::{Client, Consistency, Error, OpId, Options, STALL_LIMIT, Tls};
use gossip_common::DEFAULT_ENDPOINT;

use crate::failure::Failure;
use crate::parse;
use crate::show::Report;

#[derive(Args, Debug)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Nodes to contact; one reachable node is enough
    #[arg(
        long,
        env = "GOSSIP_ENDPOINTS",
        value_name = "HOST:PORT,…",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT,
        global = true
    )]
    pub endpoints: Vec<String>,
    /// The namespace for runs
    #[arg(long, env = "GOSSIP_TENANT", default_value = "default", global = true)]
    pub tenant: String,
    /// How long to retry a request, not counting --wait
    #[arg(long, env = "GOSSIP_TIMEOUT", value_name = "TIME", value_parser = parse::some_time, default_value = "10s", global = true)]
    pub timeout: Duration,
    /// Use TLS, and trust nodes signed by this CA
    #[arg(long, env = "GOSSIP_TLS_CA", value_name = "FILE", global = true)]
    pub tls_ca: Option<PathBuf>,
    /// Your certificate (PEM), from `certs client`
    #[arg(long, env = "GOSSIP_TLS_CERT", value_name = "FILE", global = true)]
    pub tls_cert: Option<PathBuf>,
    /// The key of --tls-cert
    #[arg(long, env = "GOSSIP_TLS_KEY", value_name = "FILE", global = true)]
    pub tls_key: Option<PathBuf>,
    /// Authenticate with this token (JWT) instead of a certificate
    #[arg(long, env = "GOSSIP_TOKEN_FILE", value_name = "FILE", global = true)]
    pub token_file: Option<PathBuf>,
    /// Ask only this node, without retries or redirects
    #[arg(long, value_name = "HOST:PORT", global = true)]
    pub node: Option<String>,
    /// Stay in this cluster (`cluster_identity` in --json) [default: the first that answers]
    #[arg(long, value_name = "IDENTITY", global = true)]
    pub cluster_identity: Option<String>,
    /// Read the node's local state, which may be out of date
    #[arg(long, global = true)]
    pub stale: bool,
    /// Read the node's local state once it has applied this entry (`index` in --json)
    #[arg(long, value_name = "INDEX", global = true)]
    pub at_least: Option<u64>,
    /// Print results and errors as JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Reuse an op id to retry a mutation safely [default: random]
    #[arg(long, value_name = "32 HEX DIGITS", value_parser = parse::op_id, global = true)]
    pub op_id: Option<u128>,
}

impl Global {
    pub fn consistency(&self) -> Consistency {
        if self.stale || self.at_least.is_some() { Consistency::Stale } else { Consistency::Linearizable }
    }

    /// Only the commands that need a cluster call this, because it reads the TLS files.
    pub fn client(&self) -> Result<Client, Failure> {
        let invalid = |error: Error| Failure::Usage(error.message);
        let Self { tls_ca, tls_cert, tls_key, token_file, .. } = self;
        let tls = Tls::given(tls_ca.clone(), tls_cert.clone(), tls_key.clone(), token_file.clone()).map_err(invalid)?;
        let options = Options { deadline: self.timeout, ..Options::tenant(&self.tenant) };
        let client = match &self.node {
            Some(node) => {
                // There is only one attempt, so it gets the whole timeout.
                let options = Options { attempt: self.timeout, ..options };
                Client::lazy_tls(vec![node.clone()], options, tls).map_err(invalid)?.pinned(node)
            }
            None => {
                let endpoints = self.endpoints.iter().filter(|endpoint| !endpoint.trim().is_empty());
                Client::lazy_tls(endpoints.cloned().collect(), options, tls).map_err(invalid)?
            }
        };
        let client = client.with_stall_limit(STALL_LIMIT);
        match &self.cluster_identity {
            Some(identity) => client.in_cluster(identity).map_err(invalid),
            None => Ok(client),
        }
    }

    /// A client whose reads follow `--at-least`.
    pub fn reader(&self, client: &Client) -> Client {
        client.at_least(self.at_least.unwrap_or_default())
    }

    pub fn op_id(&self, client: &Client) -> OpId {
        self.op_id.map_or_else(|| client.op_id(), OpId::again)
    }

    pub fn print(&self, out: &mut dyn Write, report: &Report) -> io::Result<()> {
        if self.json { writeln!(out, "{}", report.json) } else { writeln!(out, "{}", report.text) }
    }
}
