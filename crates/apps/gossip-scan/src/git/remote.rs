//! Repositories at a URL. The user's git configuration applies, so credential helpers, proxies and SSH keys work.

use super::{Pins, Repository, command, object_id, records, run, unexpected};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// A repository URL. Its credentials are never displayed or serialized.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Remote {
    url: String,
    /// The original URL, if it contained credentials.
    #[serde(skip)]
    private_url: Option<String>,
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Remote {
    /// Parses `scheme://host/path` or `user@host:path`. Returns `None` for a local path.
    pub fn parse(path: &Path) -> Option<Self> {
        let text = path.to_str()?;
        let Some((scheme, rest)) = text.split_once("://") else {
            let is_scp = text.split_once(':').is_some_and(|(host, _)| host.contains('@') && !host.contains('/'));
            return (is_scp && !path.exists()).then(|| Self { url: text.to_owned(), private_url: None });
        };
        let (user, location) = split_credentials(scheme, rest);
        // Keep the user name for SSH, where it selects the account. In other schemes it can be a token.
        let account = user.split(':').next().filter(|name| scheme.contains("ssh") && !name.is_empty());
        let url = format!("{scheme}://{}{location}", account.map_or(String::new(), |name| format!("{name}@")));
        Some(Self { private_url: (url != text).then(|| text.to_owned()), url })
    }

    /// The URL without credentials.
    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn has_credentials(&self) -> bool {
        self.private_url.is_some()
    }

    /// Reads the current refs without cloning.
    pub(crate) fn pin(&self) -> io::Result<Pins> {
        let output = self.run(self.command().args(["ls-remote", "--", &self.url]), b"")?;
        let mut pins = Pins::default();
        for line in records(&output, b'\n') {
            let tab = memchr::memchr(b'\t', line).ok_or_else(|| unexpected(line))?;
            let id = object_id(&line[..tab])?;
            if &line[tab + 1..] == b"HEAD" {
                pins.head = Some(id.clone());
            }
            pins.include.insert(id);
        }
        Ok(pins)
    }

    /// Clones all refs into a private temporary folder.
    pub(crate) fn mirror(&self, pins: &Pins) -> io::Result<(Repository, TempDir)> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("gossip-scan-").permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let folder = builder.tempdir()?;
        let clone = ["clone", "--mirror", "--quiet", "--template=", "--", &self.url];
        self.run(self.command().args(clone).arg(folder.path()), b"")?;
        // With `safe.bareRepository=explicit`, git opens a bare repository only through this variable.
        let repository = Repository::locate(folder.path(), vec![("GIT_DIR", folder.path().canonicalize()?.into())])?;
        let missing = pins.include.iter().filter(|id| repository.objects.read(id).is_err());
        let missing: String = missing.map(|id| format!("{id}\n")).collect();
        if !missing.is_empty() {
            // A ref was deleted or rewritten after it was pinned. Most servers still have the objects.
            // If this fails, the scan reports them as missing.
            let mut fetch = self.command();
            fetch.env("GIT_DIR", folder.path()).args(["fetch", "--quiet", "--no-auto-gc", "--no-write-fetch-head"]);
            _ = self.run(fetch.args(["--stdin", "--", &self.url]), missing.as_bytes());
        }
        Ok((repository, folder))
    }

    fn command(&self) -> Command {
        let mut command = command();
        command.env("GIT_TERMINAL_PROMPT", "0");
        command.args(["-c", "protocol.ext.allow=never", "-c", "safe.bareRepository=all"]);
        if let Some(private_url) = &self.private_url {
            // Credentials are passed in the environment, so they appear neither in the process list nor in the clone's config
            // file.
            let count: usize = std::env::var("GIT_CONFIG_COUNT").ok().and_then(|count| count.parse().ok()).unwrap_or(0);
            command.env(format!("GIT_CONFIG_KEY_{count}"), format!("url.{private_url}.insteadOf"));
            command.env(format!("GIT_CONFIG_VALUE_{count}"), &self.url);
            command.env("GIT_CONFIG_COUNT", (count + 1).to_string());
        }
        command
    }

    fn run(&self, command: &mut Command, input: &[u8]) -> io::Result<Vec<u8>> {
        run(command, input).map_err(|error| io::Error::other(self.redact(error.to_string())))
    }

    /// Removes the credentials from an error message.
    fn redact(&self, mut message: String) -> String {
        let Some((scheme, rest)) = self.private_url.as_ref().and_then(|url| url.split_once("://")) else {
            return message;
        };
        let (user, _) = split_credentials(scheme, rest);
        let query = rest.split_once('?').map_or("", |(_, query)| query);
        for secret in [query, user].into_iter().chain(user.split([':', '/', '@'])).filter(|secret| secret.len() > 3) {
            message = message.replace(secret, "REDACTED");
            message = message.replace(percent_decode_str(secret).decode_utf8_lossy().as_ref(), "REDACTED");
        }
        message
    }
}

/// Splits what follows `scheme://` into the user information and the location, and drops the query.
fn split_credentials<'a>(scheme: &str, rest: &'a str) -> (&'a str, &'a str) {
    if scheme == "file" && rest.starts_with('/') {
        return ("", rest);
    }
    let authority = rest.split('/').next().unwrap_or(rest);
    // A password with an unescaped slash looks like an invalid port.
    let has_bad_port = !authority.contains(['@', '['])
        && authority.split_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_err());
    let at = if has_bad_port { rest.rfind('@') } else { authority.rfind('@') };
    let (user, location) = at.map_or(("", rest), |at| (&rest[..at], &rest[at + 1..]));
    (user, location.split('?').next().unwrap_or(location))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_removed_from_urls_and_messages() {
        for (given, shown) in [
            ("https://me:hunter2@host/a.git", "https://host/a.git"),
            ("https://hunter2@host:8443/a@b", "https://host:8443/a@b"),
            ("https://me:p@hunter2@host/a", "https://host/a"),
            ("https://me:hunter2/x@host/a", "https://host/a"),
            ("https://host/a?token=hunter2", "https://host/a"),
            ("ssh://git:hunter2@host/a", "ssh://git@host/a"),
            ("git@host:a/b.git", "git@host:a/b.git"),
            ("file:///a@b/c", "file:///a@b/c"),
        ] {
            let remote = Remote::parse(Path::new(given)).expect(given);
            assert_eq!(remote.url(), shown);
            let json = serde_json::to_string(&remote).expect("JSON");
            let all = format!("{remote:?} {json} {}", remote.redact(format!("cannot access {given}")));
            assert!(!all.contains("hunter2"), "{all}");
        }
        assert!(["src", "a/b:c", "./me@host:a"].iter().all(|path| Remote::parse(Path::new(path)).is_none()));
    }
}
