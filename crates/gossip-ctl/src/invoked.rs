//! The start of every command that a message suggests.

use std::fmt;

/// Displays as this program was invoked. So a pasted command reaches the same cluster and tenant, even if the program
/// is not on `PATH`.
pub const GOSSIPCTL: Invoked = Invoked;

/// The flags that select the cluster, the tenant and the caller, each with its variable.
const SELECTORS: [(&str, &str); 7] = [
    ("--endpoints", "GOSSIP_ENDPOINTS"),
    ("--node", "GOSSIP_ENDPOINTS"),
    ("--tenant", "GOSSIP_TENANT"),
    ("--tls-ca", "GOSSIP_TLS_CA"),
    ("--tls-cert", "GOSSIP_TLS_CERT"),
    ("--tls-key", "GOSSIP_TLS_KEY"),
    ("--token-file", "GOSSIP_TOKEN_FILE"),
];

#[derive(Debug)]
pub struct Invoked;

impl fmt::Display for Invoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
        let words: Vec<String> = words.take_while(|word| word != "--").collect();

        for (flag, variable) in SELECTORS {
            if let Some(Ok(value)) = typed_value(&words, flag).map(shlex::try_quote) {
                write!(f, "{variable}={value} ")?;
            }
        }
        f.write_str(&gossip_flags::invocation("gossipctl"))
    }
}

fn typed_value<'a>(words: &'a [String], flag: &str) -> Option<&'a str> {
    words.iter().enumerate().rev().find_map(|(index, word)| match word.strip_prefix(flag)? {
        "" => words.get(index + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}
