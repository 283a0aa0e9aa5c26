//! The callers of the contract load, and what `docs/operate/security.md` lets each of them do.

use std::path::Path;

use anyhow::{Result, anyhow};
use gossip_tls::{Credentials, Dialer, Files};

/// A caller's rights in the load's tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    /// The cluster has no TLS.
    Unchecked,
    Operator,
    Worker,
    Reader,
    /// The operator of another tenant.
    Stranger,
    /// It has no certificate.
    Anonymous,
}

/// What a worker may do in addition to a reader.
const OF_WORKERS: &str = "Acquire Claim Renew Checkpoint Release Complete Park SplitReplace SplitResidual Lock JoinPool LeavePool ReportItem CompleteRun";

/// Whether this RPC reads the state of tenants.
pub(super) fn is_read(rpc: &str) -> bool {
    ["/Get", "/List", "/Watch"].iter().any(|start| rpc.contains(start))
}

impl Role {
    /// The reason with which this RPC must fail.
    pub(super) fn denial(self, rpc: &str) -> Option<&'static str> {
        let method = rpc.rsplit('/').next().unwrap_or(rpc);
        let is_read = is_read(rpc);
        let is_allowed = match (self, method) {
            (Role::Anonymous, _) => return Some("UNAUTHENTICATED"),
            (Role::Unchecked, _) | (_, "Status" | "Members") => true,
            (Role::Stranger, _) | (_, "Join") => false,
            (Role::Operator, _) => true,
            (Role::Worker, _) => is_read || OF_WORKERS.split(' ').any(|allowed| allowed == method),
            (Role::Reader, _) => is_read,
        };
        (!is_allowed).then_some("FORBIDDEN")
    }
}

/// The callers, the one with the most rights first. `certs` is the folder of the certificates.
pub(super) fn callers(certs: Option<&Path>) -> Result<Vec<(Role, Dialer)>> {
    let Some(certs) = certs else { return Ok(vec![(Role::Unchecked, Dialer::default())]) };
    let caller = |(role, name): (Role, Option<&str>)| {
        let own = name.map(|name| (certs.join(format!("{name}.crt")), certs.join(format!("{name}.key"))));
        let credentials = Credentials::client(Files { ca: certs.join("ca.crt"), own });
        Ok((role, Dialer::new(credentials.map_err(|problem| anyhow!("{problem}"))?)))
    };
    let names = [
        (Role::Operator, Some("operator")),
        (Role::Worker, Some("worker-all")),
        (Role::Reader, Some("reader-all")),
        (Role::Stranger, Some("operator-other")),
        (Role::Anonymous, None),
    ];
    names.into_iter().map(caller).collect()
}
