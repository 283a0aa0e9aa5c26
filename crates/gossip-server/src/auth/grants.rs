//! The grants file. Each line has a subject and its roles, as in `system:serviceaccount:search:crawler worker/search`.

use std::collections::BTreeMap;

use gossip_common::roles::{Role, SCHEME};

/// The roles of each subject.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Grants(BTreeMap<String, Vec<Role>>);

impl Grants {
    /// A word that starts with `#` begins a comment.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut grants = BTreeMap::<String, Vec<Role>>::new();
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
            let Some(subject) = words.next() else { continue };
            let roles: Vec<_> = words.flat_map(|word| word.split(',')).filter(|role| !role.is_empty()).collect();
            if roles.is_empty() {
                return Err(format!("line {number}: {subject:?} has no role after it, such as worker/TENANT"));
            }
            for role in roles {
                let role = Role::parse_client(role.strip_prefix(SCHEME).unwrap_or(role));
                let role = role.map_err(|problem| format!("line {number}: {problem}"))?;
                grants.entry(subject.to_owned()).or_default().push(role);
            }
        }
        Ok(Grants(grants))
    }

    pub(super) fn of(&self, subject: &str) -> &[Role] {
        self.0.get(subject).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use gossip_common::names::check_tenant;
    use gossip_core::coordination::TenantId;

    use super::*;

    #[test]
    fn comments_commas_and_repeated_subjects_are_accepted() {
        let text = "\u{feff}# roles by subject\r\n\r\na:b  worker/search, reader/*\r\n\ta:b\toperator # on call\r\n";
        let grants = Grants::parse(&gossip_tls::text::decode(text.as_bytes()).unwrap()).unwrap();
        let roles: Vec<_> = grants.of("a:b").iter().map(Role::to_string).collect();
        assert_eq!(roles, ["gossip:worker/search", "gossip:reader/*", "gossip:operator/*"]);
        assert!(grants.of("a").is_empty());
    }

    #[test]
    fn an_invalid_line_is_rejected_with_its_number() {
        for (text, expected) in [
            ("\na", "line 2: \"a\" has no role"),
            ("a king/search", "line 1: \"king/search\" must be"),
            ("a node/n1", "needs a certificate of its own"),
            ("a worker/b\nsvc operator/", "line 2: \"operator/\" has an empty tenant"),
            ("svc gossip:operator/,reader/a", "line 1: \"operator/\" has an empty tenant"),
            ("svc operator/${TENANT}", "line 1: \"operator/${TENANT}\": tenant"),
            ("svc worker/a/", "line 1: \"worker/a/\": tenant"),
        ] {
            let problem = Grants::parse(text).unwrap_err();
            assert!(problem.contains(expected), "{problem}");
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
