//! Roles, as they are written in certificates and the grants file.

use std::fmt;

use crate::names;

/// The prefix of a role's URI.
pub const SCHEME: &str = "gossip:";

/// The wildcard scope, which matches every tenant or node.
pub const ANY: &str = "*";

/// The kind of a role. Each client role includes the permissions of those listed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoleKind {
    Node,
    Reader,
    Worker,
    Operator,
}

impl RoleKind {
    /// The name of this kind in a role URI.
    pub const fn name(self) -> &'static str {
        match self {
            RoleKind::Node => "node",
            RoleKind::Reader => "reader",
            RoleKind::Worker => "worker",
            RoleKind::Operator => "operator",
        }
    }
}

/// A role such as `worker/search`. It displays as its URI.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Role {
    pub kind: RoleKind,
    /// A tenant, a node name or [`ANY`].
    pub scope: String,
}

impl Role {
    /// Parses a URI such as `gossip:worker/search`. Returns `None` if it is not a valid role.
    pub fn from_uri(uri: &str) -> Option<Role> {
        Role::parse(uri.strip_prefix(SCHEME)?).ok()
    }

    /// Parses a client's role, such as `worker/search`.
    ///
    /// # Errors
    /// The role is malformed, or is a node role.
    pub fn parse_client(text: &str) -> Result<Role, String> {
        let role = Role::parse(text)?;
        if role.kind == RoleKind::Node {
            return Err(format!("{}; a node needs a certificate of its own", expected_form(text)));
        }
        Ok(role)
    }

    fn parse(text: &str) -> Result<Role, String> {
        let (kind, scope) = match text {
            "operator" => (text, ANY),
            _ => text.split_once('/').ok_or_else(|| expected_form(text))?,
        };
        let kinds = [RoleKind::Node, RoleKind::Reader, RoleKind::Worker, RoleKind::Operator];
        let kind = kinds.into_iter().find(|known| known.name() == kind).ok_or_else(|| expected_form(text))?;
        match (kind, scope) {
            (_, ANY) => {}
            (RoleKind::Node, _) => names::check_node(scope).map_err(|problem| format!("{text:?}: node {problem}"))?,
            (_, "") => return Err(format!("{text:?} has an empty tenant; write * for every tenant")),
            _ => names::check_tenant(scope).map_err(|problem| format!("{text:?}: tenant {problem}"))?,
        }
        Ok(Role { kind, scope: scope.into() })
    }

    /// Whether the role applies to this tenant or node.
    pub fn covers(&self, name: &str) -> bool {
        self.scope == ANY || self.scope == name
    }

    /// Describes what the role allows.
    pub fn describe(&self) -> String {
        let Role { kind, scope } = self;
        let tenants = if scope == ANY { "every tenant".into() } else { format!("tenant {scope}") };
        match kind {
            RoleKind::Node if scope == ANY => "is any node of the cluster".into(),
            RoleKind::Node => format!("is node {scope}"),
            RoleKind::Reader => format!("may read in {tenants}"),
            RoleKind::Worker => format!("may process shards in {tenants}"),
            RoleKind::Operator if scope == ANY => "may do everything".into(),
            RoleKind::Operator => format!("may do everything in {tenants}"),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.kind.name(), self.scope)
    }
}

fn expected_form(text: &str) -> String {
    format!("{text:?} must be reader/TENANT, worker/TENANT, operator/TENANT or operator")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uri_has_a_kind_and_a_scope() {
        let parse = |uri| Role::from_uri(uri).map(|Role { kind, scope }| (kind, scope));
        assert_eq!(parse("gossip:worker/search"), Some((RoleKind::Worker, "search".into())));
        assert_eq!(parse("gossip:operator"), Some((RoleKind::Operator, "*".into())));
        for invalid in [
            "gossip:operator/",
            "gossip:worker",
            "gossip:worker/",
            "gossip:node",
            "gossip:node/",
            "gossip:king/search",
            "gossip:worker/a,gossip:operator",
            "gossip:worker/a/b",
            "gossip:operator/$TENANT",
            "gossip:operator/team-*",
            "worker/search",
            "spiffe://a/b",
        ] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
