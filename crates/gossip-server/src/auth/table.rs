//! The authorization table: one row for each RPC.
//! `docs/operate/security.md` has the same table, and a test compares the two.

use std::collections::HashMap;
use std::sync::LazyLock;

use gossip_common::roles::RoleKind::{self, Operator, Reader, Worker};

use Requirement::{AllTenants, AnyRole, Node, Tenant};

/// The role that an RPC requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requirement {
    AnyRole,
    Node,
    /// This role or a higher one, in the request's tenant.
    Tenant(RoleKind),
    /// This role or a higher one, in every tenant.
    AllTenants(RoleKind),
}

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// For example `RunService/CreateRun`.
    pub(super) call: &'static str,
    pub(super) requires: Requirement,
    /// Whether the outcome is written to the audit log. Denials are logged for every RPC.
    pub audited: bool,
    /// Whether only the leader can serve it, so that another node may forward it.
    pub forwarded: bool,
}

const fn row(call: &'static str, requires: Requirement, audited: bool, forwarded: bool) -> Rule {
    Rule { call, requires, audited, forwarded }
}

/// A rule for the HTTP listener, which only reads.
pub(super) const fn http_rule(call: &'static str, requires: Requirement) -> Rule {
    row(call, requires, NO, NO)
}

const YES: bool = true;
const NO: bool = false;

#[rustfmt::skip]
static TABLE: &[Rule] = &[
    //  call                             requires              audited  forwarded
    row("ClusterService/Status",         AnyRole,              NO,      NO),
    row("ClusterService/Members",        AnyRole,              NO,      NO),
    row("ClusterService/ListTenants",    AllTenants(Reader),   NO,      NO),
    row("ClusterService/Init",           AllTenants(Operator), YES,     NO),
    row("ClusterService/AddNode",        AllTenants(Operator), YES,     YES),
    row("ClusterService/RemoveNode",     AllTenants(Operator), YES,     YES),
    row("ClusterService/TransferLeader", AllTenants(Operator), YES,     YES),
    row("ClusterService/Backup",         AllTenants(Operator), YES,     NO),
    row("ClusterService/Digest",         AllTenants(Operator), NO,      NO),
    row("ClusterService/Join",           Node,                 NO,      NO),
    row("PeerService/Greet",             Node,                 NO,      NO),
    row("PeerService/Messages",          Node,                 NO,      NO),
    row("PeerService/Progress",          Node,                 NO,      NO),
    row("RunService/GetRun",             Tenant(Reader),       NO,      NO),
    row("RunService/ListRuns",           Tenant(Reader),       NO,      NO),
    row("RunService/WatchRun",           Tenant(Reader),       NO,      NO),
    row("RunService/CompleteRun",        Tenant(Worker),       YES,     YES),
    row("RunService/CreateRun",          Tenant(Operator),     YES,     YES),
    row("RunService/RegisterShards",     Tenant(Operator),     YES,     YES),
    row("RunService/StartRun",           Tenant(Operator),     YES,     YES),
    row("RunService/FailRun",            Tenant(Operator),     YES,     YES),
    row("RunService/CancelRun",          Tenant(Operator),     YES,     YES),
    row("RunService/DeleteRun",          Tenant(Operator),     YES,     YES),
    row("RunService/SetRunLimit",        Tenant(Operator),     YES,     YES),
    row("RunService/SetRunRetention",     Tenant(Operator),     YES,     YES),
    row("ShardService/GetShard",         Tenant(Reader),       NO,      NO),
    row("ShardService/ListShards",       Tenant(Reader),       NO,      NO),
    row("ShardService/Acquire",          Tenant(Worker),       NO,      YES),
    row("ShardService/Claim",            Tenant(Worker),       NO,      YES),
    row("ShardService/Renew",            Tenant(Worker),       NO,      YES),
    row("ShardService/Checkpoint",       Tenant(Worker),       NO,      YES),
    row("ShardService/Release",          Tenant(Worker),       NO,      YES),
    row("ShardService/Complete",         Tenant(Worker),       NO,      YES),
    row("ShardService/Park",             Tenant(Worker),       NO,      YES),
    row("ShardService/SplitReplace",     Tenant(Worker),       NO,      YES),
    row("ShardService/SplitResidual",    Tenant(Worker),       NO,      YES),
    row("ShardService/Unpark",           Tenant(Operator),     YES,     YES),
    row("ShardService/SkipShard",        Tenant(Operator),     YES,     YES),
    row("PoolService/GetPool",            Tenant(Reader),       NO,      NO),
    row("PoolService/JoinPool",           Tenant(Worker),       NO,      YES),
    row("PoolService/LeavePool",          Tenant(Worker),       NO,      YES),
    row("PoolService/ReportItem",         Tenant(Worker),       NO,      YES),
    row("PoolService/CreatePool",         Tenant(Operator),     YES,     YES),
    row("PoolService/AddItems",           Tenant(Operator),     YES,     YES),
    row("PoolService/RemoveItems",        Tenant(Operator),     YES,     YES),
    row("LockService/Lock",               Tenant(Worker),       NO,      YES),
    row("QuotaService/GetQuota",          Tenant(Reader),       NO,      NO),
    row("QuotaService/ListQuotas",        AllTenants(Reader),   NO,      NO),
    row("QuotaService/SetQuotas",         AllTenants(Operator), YES,     YES),
    row("PipelineService/Pipeline",      Tenant(Worker),       NO,      NO),
];

static REFLECTION: Rule = row("ServerReflection", AnyRole, NO, NO);

/// The fallback rule for an RPC that has no row. With TLS, it denies every caller.
pub(super) static UNKNOWN: Rule = row("an unknown method", AnyRole, NO, NO);

/// The row for a request's path, such as `/gossip.v1.RunService/CreateRun`.
pub fn rule(path: &str) -> Option<&'static Rule> {
    static BY_CALL: LazyLock<HashMap<&str, &Rule>> =
        LazyLock::new(|| TABLE.iter().map(|rule| (rule.call, rule)).collect());
    if let Some(call) = path.strip_prefix("/gossip.v1.") {
        return BY_CALL.get(call).copied();
    }
    let reflection = ["/grpc.reflection.v1.ServerReflection/", "/grpc.reflection.v1alpha.ServerReflection/"];
    reflection.iter().any(|service| path.starts_with(service)).then_some(&REFLECTION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_for_the_leader_are_forwarded() {
        let is_forwarded = |path: &str| rule(path).is_some_and(|rule| rule.forwarded);
        for call in ["RunService/CreateRun", "ShardService/Acquire", "ShardService/Unpark", "ClusterService/AddNode"] {
            assert!(is_forwarded(&format!("/gossip.v1.{call}")), "{call}");
        }
        for call in ["RunService/GetRun", "RunService/WatchRun", "ShardService/ListShards", "ClusterService/Status"] {
            assert!(!is_forwarded(&format!("/gossip.v1.{call}")), "{call}");
        }
        assert!(!is_forwarded("/gossip.v1.PeerService/Messages") && !is_forwarded("/grpc.health.v1.Health/Check"));
    }
}
