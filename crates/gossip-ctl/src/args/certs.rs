//! The flags of `certs`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Create a CA, valid for ten years. Distribute ca.crt, and keep ca.key private
    Init {
        #[command(flatten)]
        directory: CertsDir,
    },
    /// Create or renew the certificates of nodes: NAME.crt and NAME.key
    #[command(
        after_help = "Give these files only to nodes. A proxy that presents a node's certificate to the cluster \
        lets anonymous callers act as operators."
    )]
    Node {
        /// Each node's --id; `*` matches any node
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        issue: IssueArgs,
    },
    /// Create or renew a client's certificate, for example worker-search.crt and worker-search.key
    Client {
        /// operator, or with a tenant operator/T, worker/T, reader/T; `*` is every tenant
        #[arg(required = true, value_name = "ROLE")]
        roles: Vec<String>,
        #[command(flatten)]
        issue: IssueArgs,
    },
    /// Show the subject, roles and expiry of certificates
    Show {
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

#[derive(Args, Debug)]
pub struct CertsDir {
    /// Where ca.crt and ca.key are, and where new files go
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub dir: PathBuf,
}

#[derive(Args, Debug)]
pub struct IssueArgs {
    #[command(flatten)]
    pub directory: CertsDir,
    /// How long the certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    pub days: u32,
    /// Write FILE.crt and FILE.key, if the default name belongs to another certificate
    #[arg(long, value_name = "FILE")]
    pub name: Option<String>,
}
