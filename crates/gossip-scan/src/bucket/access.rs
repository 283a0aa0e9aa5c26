//! Who asks a store, and where it is: by the variables and files that the tools of AWS read, too.

use super::BucketError;
use super::sign::Keys;
use crate::text;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Where a store is. What is not said here is looked up as the tools of AWS do it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Whether the store lists the source in key order, if that has been checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sorted_listing: Option<bool>,
}

impl Access {
    /// With what this machine's variables and files say. Other machines need not say the same.
    pub fn here(&self) -> Result<Self, BucketError> {
        Ok(self.settled(&Profile::read()?))
    }

    pub(super) fn settled(&self, profile: &Profile) -> Self {
        let endpoint = self.endpoint.clone().or_else(|| variable("AWS_ENDPOINT_URL_S3"));
        let region = self.region.clone().or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
        Self {
            endpoint: endpoint
                .or_else(|| variable("AWS_ENDPOINT_URL"))
                .or_else(|| profile.get("s3.endpoint_url").or_else(|| profile.get("endpoint_url")).map(str::to_owned)),
            region: Some(region.or_else(|| profile.get("region").map(str::to_owned)).unwrap_or("us-east-1".into())),
            sorted_listing: self.sorted_listing,
        }
    }
}

pub(super) fn endpoint_of_aws(region: &str) -> String {
    format!("https://s3.{region}.amazonaws.com{}", if region.starts_with("cn-") { ".cn" } else { "" })
}

/// An empty variable counts as not set.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// What the files of AWS say under one name.
pub(super) struct Profile {
    name: String,
    settings: BTreeMap<String, String>,
}

impl Profile {
    pub(super) fn read() -> Result<Self, BucketError> {
        let asked = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let name = asked.clone().unwrap_or("default".into());
        let mut profile = Self { name, settings: BTreeMap::new() };
        let mut found = false;
        // The second one counts if both say something.
        for (place, usual) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
            let usual = || Some(std::env::home_dir()?.join(".aws").join(usual));
            let Some(file) = variable(place).map(PathBuf::from).or_else(usual) else { continue };
            let bytes = match std::fs::read(&file) {
                Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                    continue;
                }
                other => other,
            };
            let read = bytes.and_then(|bytes| Ok(profile.add(&text::whole(&bytes)?)));
            found |= read.map_err(|error| BucketError::Store(format!("{}: {error}", file.display())))?;
        }
        match asked {
            Some(name) if !found => Err(BucketError::Store(format!("AWS_PROFILE: there is no profile {name:?}"))),
            _ => Ok(profile),
        }
    }

    /// Returns whether the file has this profile.
    fn add(&mut self, file: &str) -> bool {
        let Some(settings) = section(file, &["", "profile "].map(|kind| format!("{kind}{}", self.name))) else {
            return false;
        };
        // A profile can name a section with an address for each service.
        let services = settings.get("services").and_then(|name| section(file, &[format!("services {name}")]));
        self.settings.extend(settings);
        self.settings.extend(services.unwrap_or_default());
        true
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// What stands below one of these headings. A setting that is indented below another has the name `outer.inner`.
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
        let (name, value) = (name.trim().to_lowercase(), value.trim().to_owned());
        if line.starts_with([' ', '\t']) && !outer.is_empty() {
            settings.insert(format!("{outer}.{name}"), value);
        } else {
            outer = if value.is_empty() { name.clone() } else { String::new() };
            settings.insert(name, value);
        }
    }
    found
}

/// Settings of a profile that has to sign in somewhere first.
const SIGNS_IN: [&str; 5] = ["role_arn", "sso_session", "sso_start_url", "login_session", "web_identity_token_file"];
/// Variables by which a container says where its keys are.
const CONTAINER: [&str; 3] =
    ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"];

/// Keys as a program hands them out.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HandedOut {
    access_key_id: String,
    secret_access_key: String,
    #[serde(default)]
    session_token: Option<String>,
}

/// The keys to sign with. `None` if none are configured, which is enough for a public bucket.
///
/// This asks no address of the network by itself. Where the user's settings want that, the program of AWS does it.
pub(super) fn keys() -> Result<Option<Keys>, BucketError> {
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(id), Some(secret)) => {
            let token = variable("AWS_SESSION_TOKEN");
            return Ok(Some(Keys { id, secret, token, from: "AWS_ACCESS_KEY_ID".into() }));
        }
        (None, None) => {}
        _ => {
            let words = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY belong together, and only one of them is set";
            return Err(BucketError::Store(words.into()));
        }
    }
    let profile = Profile::read()?;
    let from = format!("profile {:?}", profile.name);
    let has_role = SIGNS_IN.iter().any(|name| profile.get(name).is_some());
    if !has_role {
        if let (Some(id), Some(secret)) = (profile.get("aws_access_key_id"), profile.get("aws_secret_access_key")) {
            let token = profile.get("aws_session_token").map(str::to_owned);
            return Ok(Some(Keys { id: id.into(), secret: secret.into(), token, from }));
        }
        if let Some(line) = profile.get("credential_process") {
            let words = shlex::split(line).filter(|words| !words.is_empty());
            let words = words.ok_or_else(|| BucketError::Store(format!("{from}: credential_process: {line:?}")))?;
            let mut program = Command::new(&words[0]);
            return hand_out(program.args(&words[1..]), from).map(Some);
        }
    }
    let in_container = CONTAINER.iter().any(|name| variable(name).is_some());
    if !has_role && !in_container {
        return Ok(None);
    }
    let mut aws = Command::new("aws");
    aws.args(["configure", "export-credentials", "--format", "process"]);
    if has_role {
        aws.args(["--profile", &profile.name]);
    }
    if profile.get("credential_source").is_none() {
        aws.env("AWS_EC2_METADATA_DISABLED", "true");
    }
    hand_out(&mut aws, from).map(Some)
}

fn hand_out(program: &mut Command, from: String) -> Result<Keys, BucketError> {
    let name = program.get_program().to_string_lossy().into_owned();
    let failed = |words: String| BucketError::Store(format!("{from}: the keys come from the program {name}: {words}"));
    let output = program.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| failed(format!("{error}. Install it, or set AWS_ACCESS_KEY_ID")))?;
    if !output.status.success() {
        return Err(failed(format!("it ended with {}", output.status)));
    }
    let keys: HandedOut = serde_json::from_slice(&output.stdout)
        .map_err(|_| failed("it printed no credentials in the AWS format".into()))?;
    Ok(Keys { id: keys.access_key_id, secret: keys.secret_access_key, token: keys.session_token, from })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_read_as_people_write_them() {
        let file = "# mine\r\n[default]\r\nregion=eu-west-1\r\n\r\n[ profile  \"my team\" ]\r\n  Region = eu-north-1 \r\n\
                    s3 =\r\n  endpoint_url = http://a\r\noutput = json\r\nservices = local\r\n[services local]\r\ns3 =\r\n\
                    \tendpoint_url = http://b\r\n";
        let read = |name: &str| {
            let mut profile = Profile { name: name.into(), settings: BTreeMap::new() };
            profile.add(file).then_some(profile)
        };
        assert_eq!(read("default").expect("a profile").get("region"), Some("eu-west-1"));
        let team = read("my team").expect("a profile");
        assert_eq!((team.get("region"), team.get("output")), (Some("eu-north-1"), Some("json")));
        assert_eq!(team.get("s3.endpoint_url"), Some("http://b"));
        assert!(read("other").is_none());
    }
}
