//! The file that says what those may do whose names others gave: `system:serviceaccount:search:crawler worker/search`.

use std::collections::BTreeMap;

use super::rights::{explain, is_node};

/// Each name with the URIs of its roles.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Grants(BTreeMap<String, Vec<String>>);

impl Grants {
    /// A name and its roles are on one line. What follows a `#` is for people.
    pub(super) fn read(text: &[u8]) -> Result<Self, String> {
        let text = std::str::from_utf8(text).map_err(|_| "it is not in UTF-8: save it in that encoding")?;
        let mut grants = BTreeMap::<String, Vec<String>>::new();
        for (number, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let bad = |problem: String| format!("line {}: {problem}", number + 1);
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
            let Some(name) = words.next() else { continue };
            let roles: Vec<_> = words.flat_map(|words| words.split(',')).filter(|role| !role.is_empty()).collect();
            if roles.is_empty() {
                return Err(bad(format!("{name:?} has no role after it, such as worker/TENANT")));
            }
            for role in roles {
                let uri = format!("gossip:{}", role.trim_start_matches("gossip:"));
                if is_node(&uri) {
                    return Err(bad(format!("{role:?}: a node needs a certificate of its own")));
                }
                if explain(&uri).is_none() {
                    return Err(bad(format!(
                        "{role:?} must be reader/TENANT, worker/TENANT, operator/TENANT or operator"
                    )));
                }
                grants.entry(name.to_owned()).or_default().push(uri);
            }
        }
        Ok(Grants(grants))
    }

    /// What somebody of this name may do.
    pub(super) fn of(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_people_save_it() {
        let text = "\u{feff}# who may what\r\n\r\na:b  worker/search, reader/*\r\n\ta:b\toperator # on call\r\n";
        let grants = Grants::read(text.as_bytes()).unwrap();
        assert_eq!(grants.of("a:b"), ["gossip:worker/search", "gossip:reader/*", "gossip:operator"]);
        assert!(grants.of("a").is_empty());
        for (text, words) in [
            ("\na", "line 2: \"a\" has no role"),
            ("a king/search", "line 1: \"king/search\" must be"),
            ("a node/n1", "needs a certificate of its own"),
        ] {
            let problem = Grants::read(text.as_bytes()).unwrap_err();
            assert!(problem.contains(words), "{problem}");
        }
        assert!(Grants::read(b"\xff\xfea\0").unwrap_err().contains("UTF-8"));
    }
}
