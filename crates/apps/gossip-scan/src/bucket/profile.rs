//! Reads profiles from the AWS config and credentials files.
//!
//! The reader in `reqsign` is not used: it ignores unreadable files, and rejects UTF-16 and indented settings.

use super::BucketError;
use crate::text;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

/// An environment variable. An empty one counts as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// The settings of one profile, merged from both files.
pub(super) struct Profile {
    pub(super) name: String,
    settings: BTreeMap<String, String>,
}

impl Profile {
    /// The profile that the environment selects. Only the default profile may be missing.
    pub(super) fn selected() -> Result<Self, BucketError> {
        match variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE")) {
            Some(name) => Self::read(&name)?
                .ok_or_else(|| BucketError::Store(format!("AWS_PROFILE: there is no profile {name:?}"))),
            None => Ok(Self::read("default")?.unwrap_or_else(|| Self::empty("default"))),
        }
    }

    fn empty(name: &str) -> Self {
        Self { name: name.to_owned(), settings: BTreeMap::new() }
    }

    /// Returns `None` if neither file has the profile.
    pub(super) fn read(name: &str) -> Result<Option<Self>, BucketError> {
        let mut profile = Self::empty(name);
        let mut found = false;
        // The credentials file takes precedence.
        for (setting, default) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
            let default = || Some(std::env::home_dir()?.join(".aws").join(default));
            let Some(file) = variable(setting).map(PathBuf::from).or_else(default) else { continue };
            match std::fs::read(&file).and_then(|bytes| Ok(profile.add(&text::whole(&bytes)?))) {
                Ok(has_profile) => found |= has_profile,
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
                Err(error) => return Err(BucketError::Store(format!("{}: {error}", file.display()))),
            }
        }
        Ok(found.then_some(profile))
    }

    /// The configured endpoint of a service, such as `s3`. Environment variables take precedence.
    pub(super) fn endpoint(&self, service: &str) -> Option<String> {
        let configured = self.get(&format!("{service}.endpoint_url")).or_else(|| self.get("endpoint_url"));
        variable(&format!("AWS_ENDPOINT_URL_{}", service.to_uppercase()))
            .or_else(|| variable("AWS_ENDPOINT_URL"))
            .or_else(|| configured.map(str::to_owned))
    }

    /// Returns whether the file has this profile.
    fn add(&mut self, file: &str) -> bool {
        let Some(settings) = section(file, &["", "profile "].map(|kind| format!("{kind}{}", self.name))) else {
            return false;
        };
        // A profile can refer to a section with an endpoint for each service.
        let services = settings.get("services").and_then(|name| section(file, &[format!("services {name}")]));
        self.settings.extend(settings);
        self.settings.extend(services.unwrap_or_default());
        true
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// The settings under any of these headings. A nested setting is named `outer.inner`.
fn section(file: &str, headings: &[String]) -> Option<BTreeMap<String, String>> {
    let mut found = None;
    let mut inside = false;
    let mut outer = String::new();
    for line in file.lines() {
        let bare = line.trim();
        if bare.starts_with(['#', ';']) {
            continue;
        }
        if let Some((heading, _)) = bare.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let words = heading.replace(['"', '\''], "");
            let heading = words.split_whitespace().collect::<Vec<_>>().join(" ");
            inside = headings.contains(&heading);
            outer.clear();
            found = found.or_else(|| inside.then(BTreeMap::new));
            continue;
        }
        let (Some(settings), Some((name, value))) = (found.as_mut().filter(|_| inside), bare.split_once('=')) else {
            continue;
        };
        let name = name.trim().to_lowercase();
        let value = value.trim().to_owned();
        if line.starts_with([' ', '\t']) && !outer.is_empty() {
            settings.insert(format!("{outer}.{name}"), value);
        } else {
            outer = if value.is_empty() { name.clone() } else { String::new() };
            settings.insert(name, value);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_may_have_comments_quotes_indentation_and_crlf() {
        let file = "# mine\r\n[default]\r\nregion=eu-west-1\r\n\r\n[ profile  \"my team\" ]\r\n  Region = eu-north-1 \r\n\
                    s3 =\r\n  endpoint_url = http://a\r\noutput = json\r\nservices = local\r\n[services local]\r\ns3 =\r\n\
                    \tendpoint_url = http://b\r\n";
        let read = |name: &str| {
            let mut profile = Profile::empty(name);
            profile.add(file).then_some(profile)
        };
        assert_eq!(read("default").expect("a profile").get("region"), Some("eu-west-1"));
        let team = read("my team").expect("a profile");
        assert_eq!((team.get("region"), team.get("output")), (Some("eu-north-1"), Some("json")));
        assert_eq!(team.get("s3.endpoint_url"), Some("http://b"));
        assert!(read("other").is_none());
    }
}
