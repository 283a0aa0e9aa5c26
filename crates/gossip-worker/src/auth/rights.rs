//! Who may do what: all of it is decided here. `docs/security.md` has the same as a table, and a test asks a node for every field of it.
//!
//! What a call needs is known by its name when it comes in ([`enter`]), and its tenant once it is read ([`Pass::within`]). Nobody is told
//! more than what it may not do: whether a tenant exists stays unsaid.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::mutants::{Mutant, Planted};
use gossip_proto::errors::ErrorDetail;
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, HeaderValue, Request};
use tonic::{Extensions, Status};

use super::audit::{self, Subject};
use super::names::Names;
use Need::{Everywhere, Known, Node, Within};

/// With a call that a node passes on: for whom. It counts from nodes only.
const BEHALF: &str = "gossip-behalf";

/// Beside [`BEHALF`]: that caller's own name.
const BEHALF_NAME: &str = "gossip-behalf-name";

/// In [`BEHALF`]: for somebody who needs no name here.
const ANYBODY: &str = "anybody";

/// All tenants, or all nodes.
const ALL: &str = "*";

const NO_TLS: &str = "this node takes calls in TLS only: give --tls-ca (GOSSIP_TLS_CA), --tls-cert and --tls-key";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Node,
    Reader,
    Worker,
    Operator,
}

impl Role {
    const fn name(self) -> &'static str {
        match self {
            Role::Node => "node",
            Role::Reader => "reader",
            Role::Worker => "worker",
            Role::Operator => "operator",
        }
    }
}

/// A URI of a certificate: `gossip:worker/search`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Grant {
    role: Role,
    /// A tenant, or a node's name.
    of: String,
}

impl Grant {
    fn read(uri: &str) -> Option<Grant> {
        let text = uri.strip_prefix("gossip:")?;
        let (role, of) = text.split_once('/').unwrap_or((text, ""));
        let role = [Role::Node, Role::Reader, Role::Worker, Role::Operator].into_iter().find(|r| r.name() == role)?;
        // Only who may do everything need not say where.
        let of = if of.is_empty() && role == Role::Operator { ALL } else { of };
        (!of.is_empty()).then(|| Grant { role, of: of.into() })
    }

    /// What it allows, for people.
    fn words(&self) -> String {
        let Grant { role, of } = self;
        let tenants = if of == ALL { "every tenant".into() } else { format!("tenant {of}") };
        match role {
            Role::Node if of == ALL => "is any node of the cluster".into(),
            Role::Node => format!("is node {of}"),
            Role::Reader => format!("reads in {tenants}"),
            Role::Worker => format!("works in {tenants}"),
            Role::Operator if of == ALL => "may do everything".into(),
            Role::Operator => format!("may do everything in {tenants}"),
        }
    }

    fn is_for(&self, name: &str) -> bool {
        self.of == ALL || self.of == name
    }
}

/// What a URI of a certificate allows, for people. `None`: nothing.
pub fn explain(uri: &str) -> Option<String> {
    Grant::read(uri).map(|grant| grant.words())
}

/// Whether a URI names a node.
pub(super) fn is_node(uri: &str) -> bool {
    Grant::read(uri).is_some_and(|grant| grant.role == Role::Node)
}

/// What a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// Any name.
    Known,
    /// To be a node.
    Node,
    /// This role or a higher one in the tenant of the call.
    Within(Role),
    /// The same in all tenants.
    Everywhere(Role),
}

/// What each call takes. Where names count, one that is not here is for nobody.
fn need(path: &str) -> Option<Need> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    Some(match (service, method) {
        ("gossip.v1.ClusterService", "Status" | "Members") => Known,
        ("gossip.v1.ClusterService", "Join") | ("gossip.v1.PeerService", "Messages" | "Greet") => Node,
        ("gossip.v1.ClusterService", "ListTenants") => Everywhere(Role::Reader),
        ("gossip.v1.ClusterService", "TransferLeader" | "AddNode" | "RemoveNode" | "Backup") => {
            Everywhere(Role::Operator)
        }
        ("gossip.v1.RunService", "GetRun" | "ListRuns" | "WatchRun")
        | ("gossip.v1.ShardService", "GetShard" | "ListShards") => Within(Role::Reader),
        ("gossip.v1.RunService", "CompleteRun")
        | ("gossip.v1.PipelineService", "Pipeline")
        | (
            "gossip.v1.ShardService",
            "Acquire" | "Claim" | "Renew" | "Checkpoint" | "Release" | "Complete" | "Park" | "SplitReplace"
            | "SplitResidual",
        ) => Within(Role::Worker),
        (
            "gossip.v1.RunService",
            "CreateRun" | "RegisterShards" | "StartRun" | "FailRun" | "CancelRun" | "DeleteRun",
        )
        | ("gossip.v1.ShardService", "Unpark") => Within(Role::Operator),
        ("grpc.reflection.v1.ServerReflection" | "grpc.reflection.v1alpha.ServerReflection", _) => Known,
        _ => return None,
    })
}

/// Who is at the other end of a connection.
#[derive(Clone, Debug)]
pub struct Caller {
    who: Arc<Who>,
    /// For the audit log: a token's subject, or a certificate's URI that is no role. It gives no right.
    name: Option<Arc<str>>,
    from: Option<SocketAddr>,
    /// Whoever speaks no TLS may do everything.
    plain: bool,
    /// What tokens say. Nothing counts where others can read them.
    names: Names,
    planted: Planted,
}

#[derive(Debug, PartialEq, Eq)]
enum Who {
    /// Somebody who may do everything because this node asks for no names.
    Anybody,
    /// Somebody without a name that counts, and why.
    Nobody(String),
    Named(Vec<Grant>),
}

impl Who {
    /// Who has these URIs, or why nobody does.
    fn of(uris: Result<Vec<String>, String>) -> Self {
        match uris {
            Ok(uris) => Who::named(uris.iter().map(String::as_str)),
            Err(problem) => Who::Nobody(problem),
        }
    }

    fn named<'a>(uris: impl Iterator<Item = &'a str>) -> Self {
        let grants: Vec<Grant> = uris.filter_map(Grant::read).collect();
        if grants.is_empty() {
            return Who::Nobody("the certificate names no role, as the URI gossip:worker/TENANT does".into());
        }
        Who::Named(grants)
    }

    fn may(&self, allows: impl FnMut(&Grant) -> bool) -> bool {
        match self {
            Who::Anybody => true,
            Who::Nobody(_) => false,
            Who::Named(grants) => grants.iter().any(allows),
        }
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grants = match self {
            Who::Anybody => return f.write_str(ANYBODY),
            Who::Nobody(_) => return f.write_str("nobody"),
            Who::Named(grants) => grants,
        };
        for (at, Grant { role, of }) in grants.iter().enumerate() {
            write!(f, "{}gossip:{}/{of}", if at > 0 { "," } else { "" }, role.name())?;
        }
        Ok(())
    }
}

impl Caller {
    /// Somebody without TLS. `plain`: who may do everything.
    pub(super) fn plain(from: SocketAddr, plain: bool, planted: Planted) -> Self {
        Caller {
            who: Arc::new(Caller::unnamed(plain)),
            name: None,
            from: Some(from),
            plain,
            names: Names::default(),
            planted,
        }
    }

    /// Somebody whose certificate has these URIs, or none that counts.
    pub(super) fn shown(
        from: SocketAddr,
        uris: Result<Vec<String>, String>,
        plain: bool,
        names: Names,
        planted: Planted,
    ) -> Self {
        let name = uris.iter().flatten().find(|uri| Grant::read(uri).is_none()).map(|uri| uri.as_str().into());
        let who = Arc::new(Who::of(uris.map(|uris| names.certified(uris))));
        Caller { who, name, from: Some(from), plain, names, planted }
    }

    /// The holder of the token that came with a call. It counts instead of the certificate.
    fn with_token(self, authorization: &HeaderValue) -> Self {
        let words = authorization.to_str().ok().and_then(|text| text.trim().split_once(' '));
        match words.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer") && self.names.take_tokens()) {
            Some((_, token)) => {
                let shown = self.names.shown(token.trim());
                let name = shown.as_ref().ok().map(|(subject, _)| subject.as_str().into());
                Caller { who: Arc::new(Who::of(shown.map(|(_, uris)| uris))), name, ..self }
            }
            None => self,
        }
    }

    fn unnamed(plain: bool) -> Who {
        if plain { Who::Anybody } else { Who::Nobody(NO_TLS.into()) }
    }

    /// For whom a node passes this on.
    fn on_behalf(&self, of: &HeaderValue, name: Option<HeaderValue>) -> Self {
        let who = match of.to_str() {
            Ok(ANYBODY) => Caller::unnamed(self.plain),
            Ok(names) => Who::named(names.split(',')),
            Err(_) => Who::Nobody("the node that passed this on gave no name".into()),
        };
        let name = name.map(|name| String::from_utf8_lossy(name.as_bytes()).into());
        Caller { who: Arc::new(who), name, ..self.clone() }
    }
}

/// A call that was let in, on its way with it.
#[derive(Clone, Debug)]
pub struct Pass {
    caller: Caller,
    need: Need,
    /// As in `RunService/CreateRun`.
    call: Arc<str>,
}

/// Lets a call in, as far as can be said without its tenant, and gives it its [`Pass`].
///
/// # Errors
/// `UNAUTHENTICATED`, `FORBIDDEN`.
pub fn enter(caller: &Caller, request: &mut Request<Body>) -> Result<(), Status> {
    let [behalf, name] = [BEHALF, BEHALF_NAME].map(|header| request.headers_mut().remove(header));
    let path = request.uri().path();
    if path.starts_with("/grpc.health.v1.Health/") {
        // For probes, some of which know no TLS.
        return Ok(());
    }
    let (need, call) = (need(path), path.trim_start_matches("/gossip.v1.").into());
    let mut caller = caller.clone();
    if let Some(authorization) = request.headers_mut().remove(AUTHORIZATION) {
        caller = caller.with_token(&authorization);
    }
    if let (Some(behalf), Who::Named(grants)) = (behalf, &*caller.who)
        && grants.iter().any(|grant| grant.role == Role::Node)
    {
        caller = caller.on_behalf(&behalf, name);
    }
    let pass = Pass { need: need.unwrap_or(Known), caller, call };
    let may = pass.caller.who.may(|grant| match pass.need {
        Known => true,
        Node => grant.role == Role::Node,
        // `Pass::within` checks the role, so that a refusal can name tenant and run.
        Within(_) => grant.role >= Role::Reader,
        Everywhere(role) => grant.role >= role && grant.of == ALL,
    });
    if !may {
        return Err(pass.refusal(None));
    }
    if need.is_none() && *pass.caller.who != Who::Anybody {
        return Err(Status::unimplemented("this node knows no such call"));
    }
    request.extensions_mut().insert(pass);
    Ok(())
}

impl Pass {
    /// The pass of a call. One that came without is nobody's.
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or_else(|| {
            let who = Arc::new(Who::Nobody("the call did not come in by the door".into()));
            let caller =
                Caller { who, name: None, from: None, plain: false, names: Names::default(), planted: Planted::NONE };
            Pass { caller, need: Everywhere(Role::Operator), call: "?".into() }
        })
    }

    /// Whether the call may go on in this tenant.
    ///
    /// # Errors
    /// `FORBIDDEN`.
    pub fn within(&self, subject: Subject<'_>) -> Result<(), Status> {
        let may = self.caller.who.may(|grant| match self.need {
            Within(role) | Everywhere(role) => grant.role >= role && grant.is_for(subject.tenant),
            Known | Node => false,
        });
        if may || self.caller.planted.is(Mutant::TenantUnchecked) { Ok(()) } else { Err(self.refusal(Some(subject))) }
    }

    /// Whether the caller is the node of this name.
    ///
    /// # Errors
    /// `FORBIDDEN`.
    pub fn is_node(&self, name: &str) -> Result<(), Status> {
        if self.caller.who.may(|grant| grant.role == Role::Node && grant.is_for(name)) {
            return Ok(());
        }
        let text = format!("{} speaks for node {name:?}: its certificate is another node's", self.caller.who);
        Err(self.refuse("FORBIDDEN", text, None))
    }

    /// Who calls, and from where: of a call that was passed on, the node that did so.
    pub(super) fn who(&self) -> (String, Option<&str>, String) {
        let Caller { who, name, from, .. } = &self.caller;
        (who.to_string(), name.as_deref(), from.map(|from| from.to_string()).unwrap_or_default())
    }

    /// As in `RunService/CreateRun`.
    pub(super) fn call(&self) -> &str {
        &self.call
    }

    /// Says in the headers of a call that this node passes on whose call it is.
    pub fn name_caller(&self, headers: &mut HeaderMap) {
        let Caller { who, name, .. } = &self.caller;
        for (header, text) in [(BEHALF, Some(&who.to_string()[..])), (BEHALF_NAME, name.as_deref())] {
            if let Some(value) = text.and_then(|text| HeaderValue::from_bytes(text.as_bytes()).ok()) {
                headers.insert(header, value);
            }
        }
    }

    fn refusal(&self, subject: Option<Subject<'_>>) -> Status {
        if let Who::Nobody(why) = &*self.caller.who {
            return self.refuse("UNAUTHENTICATED", why.clone(), subject);
        }
        let of = subject.map_or("TENANT", |subject| subject.tenant);
        let takes = match self.need {
            Known => "a name".into(),
            Node => "gossip:node/NAME".into(),
            Within(role) => format!("gossip:{}/{of}", role.name()),
            Everywhere(role) => format!("gossip:{}/*", role.name()),
        };
        self.refuse("FORBIDDEN", format!("{} takes {takes}, and this is {}", self.call, self.caller.who), subject)
    }

    fn refuse(&self, reason: &'static str, text: String, subject: Option<Subject<'_>>) -> Status {
        audit::refused(self, subject.unwrap_or_default(), reason, &text);
        ErrorDetail::new(reason, text).into_status()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_role_and_where_it_counts() {
        let read = |uri| Grant::read(uri).map(|Grant { role, of }| (role, of));
        assert_eq!(read("gossip:worker/search"), Some((Role::Worker, "search".into())));
        assert_eq!(read("gossip:operator"), Some((Role::Operator, "*".into())));
        assert_eq!(read("gossip:operator/"), Some((Role::Operator, "*".into())));
        for other in
            ["gossip:worker", "gossip:worker/", "gossip:node", "gossip:king/search", "worker/search", "spiffe://a/b"]
        {
            assert_eq!(read(other), None, "{other}");
        }
    }

    #[test]
    fn a_node_speaks_for_others_and_nobody_else_does() {
        let called = |as_whom: &str, behalf: &str, plain| {
            let from = "127.0.0.1:1".parse().unwrap();
            let caller = Caller::shown(from, Ok(vec![as_whom.into()]), plain, Names::default(), Planted::NONE);
            let request =
                Request::post("/gossip.v1.ShardService/Claim").header(BEHALF, behalf).header(BEHALF_NAME, "ann");
            let mut request = request.body(Body::empty()).unwrap();
            enter(&caller, &mut request).map(|()| {
                assert!(!request.headers().contains_key(BEHALF));
                request.extensions().get::<Pass>().unwrap().clone()
            })
        };
        let pass = called("gossip:node/n1", "gossip:worker/a,gossip:reader/b", false).unwrap();
        assert!(pass.within(Subject::tenant("a")).is_ok() && pass.within(Subject::tenant("b")).is_err());
        let mut headers = HeaderMap::new();
        pass.name_caller(&mut headers);
        assert_eq!([&headers[BEHALF], &headers[BEHALF_NAME]], ["gossip:worker/a,gossip:reader/b", "ann"]);
        assert!(called("gossip:node/n1", "anybody", false).is_err(), "this node wants names");
        assert!(called("gossip:node/n1", "anybody", true).unwrap().within(Subject::tenant("a")).is_ok());
        let own = called("gossip:worker/b", "gossip:operator/*", false).unwrap();
        assert_eq!(own.caller.name, None);
        assert!(own.within(Subject::tenant("a")).is_err() && own.within(Subject::tenant("b")).is_ok());
    }
}
