//! Credentials, and the roles that they currently grant.

use std::fmt;
use std::sync::Arc;

use gossip_common::roles::{Role, RoleKind, SCHEME};

use super::issuer::Undecided;
use super::policy::Policy;
use super::tokens::VerifiedToken;

/// How [`Principal::Anonymous`] appears in the audit log and in forwarded requests.
pub(super) const ANONYMOUS: &str = "anybody";

const TLS_REQUIRED: &str = "this node requires TLS: set --tls-ca (GOSSIP_TLS_CA), --tls-cert and --tls-key";

/// The credential that a caller presented.
#[derive(Clone, Debug)]
pub(super) enum Credential {
    /// A credential whose roles cannot change.
    Fixed(Principal),
    /// The URIs of a verified certificate. The connection is closed when the certificate becomes invalid.
    Certificate(Arc<[String]>),
    Token(Arc<VerifiedToken>),
    /// A token that matches no key yet. It grants nothing, but the caller should retry.
    Undecided(Undecided),
}

impl Credential {
    pub(super) fn plaintext(is_allowed: bool) -> Self {
        if is_allowed { Credential::Fixed(Principal::Anonymous) } else { Credential::invalid(TLS_REQUIRED) }
    }

    pub(super) fn invalid(problem: &str) -> Self {
        Credential::Fixed(Principal::Unauthenticated(problem.into()))
    }

    /// Looks up the current roles. Grants and keys change, and tokens expire.
    pub(super) fn resolve(&self, policy: &Policy) -> Principal {
        match self {
            Credential::Fixed(principal) => principal.clone(),
            Credential::Certificate(uris) => {
                let own = uris.iter().filter_map(|uri| Role::from_uri(uri));
                let roles: Arc<[Role]> = own.chain(uris.iter().flat_map(|uri| policy.granted(uri))).collect();
                let malformed = || uris.iter().find_map(|uri| Role::parse_client(uri.strip_prefix(SCHEME)?).err());
                match roles.is_empty().then(malformed).flatten() {
                    Some(problem) => {
                        Principal::Unauthenticated(format!("the certificate names no role: {problem}").into())
                    }
                    None => Principal::with_roles(roles),
                }
            }
            Credential::Token(token) => match policy.token_roles(token) {
                Ok(roles) => Principal::Roles(roles.into()),
                Err(problem) => Principal::Unauthenticated(problem.into()),
            },
            Credential::Undecided(cause) => Principal::Unauthenticated(cause.message().into()),
        }
    }

    /// For the audit log: a token's subject, or a certificate's first URI that is not a role.
    pub(super) fn subject(&self) -> Option<&str> {
        match self {
            Credential::Fixed(_) | Credential::Undecided(_) => None,
            Credential::Certificate(uris) => uris.iter().map(String::as_str).find(|uri| Role::from_uri(uri).is_none()),
            Credential::Token(token) => Some(&token.subject),
        }
    }
}

/// A caller's access rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Principal {
    /// Full access, because this node accepts plaintext.
    Anonymous,
    /// No access, for this reason.
    Unauthenticated(Arc<str>),
    /// The caller's roles. Never empty.
    Roles(Arc<[Role]>),
}

impl Principal {
    pub(super) fn with_roles(roles: Arc<[Role]>) -> Self {
        if roles.is_empty() {
            return Principal::Unauthenticated("the certificate names no role, such as gossip:worker/TENANT".into());
        }
        Principal::Roles(roles)
    }

    pub(super) fn is_allowed(&self, by: impl FnMut(&Role) -> bool) -> bool {
        *self == Principal::Anonymous || self.roles().iter().any(by)
    }

    pub(super) fn roles(&self) -> &[Role] {
        match self {
            Principal::Roles(roles) => roles,
            Principal::Anonymous | Principal::Unauthenticated(_) => &[],
        }
    }

    /// Whether this principal has `role`, or a higher or wider one.
    pub(super) fn includes(&self, role: &Role) -> bool {
        let includes_kind = |kind| kind == role.kind || role.kind != RoleKind::Node && kind > role.kind;
        self.is_allowed(|own| includes_kind(own.kind) && own.covers(&role.scope))
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Principal::Anonymous => f.write_str(ANONYMOUS),
            Principal::Unauthenticated(_) => f.write_str("nobody"),
            Principal::Roles(roles) => f.write_str(&roles.iter().map(Role::to_string).collect::<Vec<_>>().join(",")),
        }
    }
}
