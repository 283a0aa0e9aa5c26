//! The grants file. Each line has a subject and its roles, as in `system:serviceaccount:search:crawler worker/search`.
//!
//! A mistake grants less, never more. An invalid line grants nothing, and neither does a file that cannot be read.
//! The earlier contents never stay in effect, because the same edit may have revoked a grant.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use gossip_common::roles::{Role, SCHEME};
use gossip_core::coordination::Invalid;
use gossip_tls::text::decode_lossy;

use super::issuer::read_file;

const FLAG: &str = "--grants";

/// The grants that the file had when it was last read.
#[derive(Debug)]
pub(super) struct GrantsFile {
    pub(super) path: PathBuf,
    current: Mutex<Grants>,
}

impl GrantsFile {
    /// Fails if the file has any mistake.
    pub(super) fn open(path: PathBuf) -> Result<Self, Invalid> {
        match read(&path) {
            (grants, None) => Ok(GrantsFile { path, current: Mutex::new(grants) }),
            (_, Some(mistake)) => Err(mistake),
        }
    }

    /// Returns whether the grants have changed, and the file's first mistake.
    pub(super) fn reload(&self) -> (bool, Option<Invalid>) {
        let (grants, mistake) = read(&self.path);
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let has_changed = *current != grants;
        *current = grants;
        (has_changed, mistake)
    }

    pub(super) fn roles_of(&self, subject: &str) -> Vec<Role> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).of(subject).to_vec()
    }
}

fn read(path: &Path) -> (Grants, Option<Invalid>) {
    match read_file(FLAG, path, |bytes| Ok(Grants::parse(&decode_lossy(bytes)))) {
        Ok((grants, None)) => (grants, None),
        Ok((grants, Some(problem))) => (grants, Some(Invalid::new(FLAG, format!("{}: {problem}", path.display())))),
        Err(unreadable) => (Grants::default(), Some(unreadable)),
    }
}

/// The roles of each subject.
#[derive(Debug, Default, PartialEq, Eq)]
struct Grants(BTreeMap<String, Vec<Role>>);

impl Grants {
    /// Returns the grants of the valid lines, and the problem of the first invalid one.
    /// A word that starts with `#` begins a comment.
    fn parse(text: &str) -> (Self, Option<String>) {
        let mut grants = BTreeMap::<String, Vec<Role>>::new();
        let mut first_problem = None;
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
            let Some(subject) = words.next() else { continue };
            match parse_line(subject, words) {
                Ok(roles) => grants.entry(subject.to_owned()).or_default().extend(roles),
                Err(problem) => first_problem = first_problem.or(Some(format!("line {number}: {problem}"))),
            }
        }
        (Grants(grants), first_problem)
    }

    fn of(&self, subject: &str) -> &[Role] {
        self.0.get(subject).map_or(&[], Vec::as_slice)
    }
}

/// One invalid word makes the whole line invalid. Otherwise `operator /search` would grant every tenant.
fn parse_line<'a>(subject: &str, words: impl Iterator<Item = &'a str>) -> Result<Vec<Role>, String> {
    if subject.contains([char::REPLACEMENT_CHARACTER, '\0']) {
        return Err("the subject is not UTF-8 text: save the file as UTF-8".into());
    }
    let roles: Vec<_> = words.flat_map(|word| word.split(',')).filter(|role| !role.is_empty()).collect();
    if roles.is_empty() {
        return Err(format!("{subject:?} has no role after it, such as worker/TENANT"));
    }
    roles.into_iter().map(|role| Role::parse_client(role.strip_prefix(SCHEME).unwrap_or(role))).collect()
}

#[cfg(test)]
mod tests {
    use gossip_common::names::check_tenant;
    use gossip_core::coordination::TenantId;

    use super::*;

    #[test]
    fn comments_commas_and_repeated_subjects_are_accepted() {
        let text = "\u{feff}# roles by subject\r\n\r\na:b  worker/search, reader/*\r\n\ta:b\toperator # on call\r\n";
        let (grants, problem) = Grants::parse(&decode_lossy(text.as_bytes()));
        assert_eq!(problem, None);
        let roles: Vec<_> = grants.of("a:b").iter().map(Role::to_string).collect();
        assert_eq!(roles, ["gossip:worker/search", "gossip:reader/*", "gossip:operator/*"]);
        assert!(grants.of("a").is_empty());
    }

    #[test]
    fn an_invalid_line_grants_nothing_and_is_reported_with_its_number() {
        for (text, expected) in [
            ("\na", "line 2: \"a\" has no role"),
            ("svc operator /search", "line 1: \"/search\" must be"),
            ("m\u{fffd}ller operator", "line 1: the subject is not UTF-8"),
            ("a king/search", "line 1: \"king/search\" must be"),
            ("a node/n1", "needs a certificate of its own"),
            ("a worker/b\nsvc operator/", "line 2: \"operator/\" has an empty tenant"),
            ("svc gossip:operator/,reader/a", "line 1: \"operator/\" has an empty tenant"),
            ("svc operator/${TENANT}", "line 1: \"operator/${TENANT}\": tenant"),
            ("svc worker/a/", "line 1: \"worker/a/\": tenant"),
        ] {
            let (grants, problem) = Grants::parse(&format!("{text}\nlast reader/a"));
            assert!(problem.as_ref().unwrap().contains(expected), "{problem:?}");
            assert!(grants.of("svc").is_empty() && grants.of("last").len() == 1, "{text}: {grants:?}");
        }
    }

    #[test]
    fn roles_and_the_state_machine_accept_the_same_tenants() {
        let characters = ('\0'..='\u{ff}').map(String::from);
        for name in characters.chain([0, TenantId::MAX, TenantId::MAX + 1].map(|length| "a".repeat(length))) {
            assert_eq!(check_tenant(&name).is_ok(), TenantId::parse("tenant", &name).is_ok(), "{name:?}");
        }
    }
}
