//! Selects the credential provider that the environment or the profile configures.
//!
//! `reqsign` implements the providers. Its default chain is not used: it contacts instance metadata without being asked,
//! and skips a provider that fails, which could start a scan under another identity.

use super::{Keys, permanent, process};
use crate::bucket::access::{aws_endpoint, region};
use crate::bucket::profile::{Profile, variable};
use crate::bucket::request::Failure;
use crate::bucket::runtime::is_local;
use futures::executor::block_on;
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, AssumeRoleWithWebIdentityCredentialProvider, Credential, ECSCredentialProvider,
    IMDSv2CredentialProvider, RequestSigner, StaticCredentialProvider,
};
use reqsign_core::{Context, ErrorKind, ProvideCredential, Signer};
use std::error::Error;
use ureq::http::Uri;

/// Profile settings that need an interactive sign-in.
const INTERACTIVE: [&str; 3] = ["sso_session", "sso_start_url", "login_session"];
const SESSION_NAME: &str = "gossip-scan";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

/// The credentials of the first configured provider, or `None` if there is no such provider.
pub(super) fn load(context: &Context) -> Result<Option<Keys>, Failure> {
    if let Some(keys) = environment()? {
        return Ok(Some(keys));
    }
    let profile = Profile::selected().map_err(Failure::Permanent)?;
    let region = region(&profile);
    let sts = profile.endpoint("sts").unwrap_or_else(|| aws_endpoint("sts", &region));
    let chain = Chain { context, region, sts };
    if let Some(keys) = chain.profile(&profile, &[])? {
        return Ok(Some(keys));
    }
    if let Some(file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
        let origin = "AWS_WEB_IDENTITY_TOKEN_FILE";
        let role = variable("AWS_ROLE_ARN").ok_or_else(|| permanent(format!("{origin} requires AWS_ROLE_ARN")))?;
        return chain.web_identity(&role, &file, variable("AWS_ROLE_SESSION_NAME").as_deref(), origin).map(Some);
    }
    if let Some(keys) = chain.container()? {
        return Ok(Some(keys));
    }
    let opted_in = variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("false"));
    opted_in.then(|| chain.instance_metadata()).transpose()
}

fn environment() -> Result<Option<Keys>, Failure> {
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(id), Some(secret)) => {
            Ok(Some(Keys::fixed(&id, &secret, variable("AWS_SESSION_TOKEN").as_deref(), "AWS_ACCESS_KEY_ID")))
        }
        (None, None) => Ok(None),
        _ => Err(permanent("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set: set both".into())),
    }
}

struct Chain<'a> {
    context: &'a Context,
    region: String,
    /// The endpoint of the Security Token Service.
    sts: String,
}

impl Chain<'_> {
    /// `visited` lists the profiles whose `source_profile` led to this one.
    fn profile(&self, profile: &Profile, visited: &[&str]) -> Result<Option<Keys>, Failure> {
        let origin = format!("profile {:?}", profile.name);
        let pair = profile.get("aws_access_key_id").zip(profile.get("aws_secret_access_key"));
        let fixed = pair.map(|(id, secret)| Keys::fixed(id, secret, profile.get("aws_session_token"), &origin));
        // A source profile's own keys take precedence. That lets a role use its own profile as the source.
        if fixed.is_some() && !visited.is_empty() {
            return Ok(fixed);
        }
        if visited.contains(&profile.name.as_str()) {
            return Err(permanent(format!("{origin}: source_profile forms a cycle")));
        }
        let role = profile.get("role_arn");
        let needs_mfa = role.is_some() && profile.get("mfa_serial").is_some();
        let is_interactive = needs_mfa || INTERACTIVE.iter().any(|name| profile.get(name).is_some());
        let token_file = profile.get("web_identity_token_file");
        let keys = match (role, token_file) {
            _ if is_interactive => aws_cli(profile, &origin),
            (Some(role), Some(file)) => self.web_identity(role, file, profile.get("role_session_name"), &origin),
            (Some(role), None) => self.assume_role(role, profile, visited, &origin),
            (None, Some(_)) => Err(permanent(format!("{origin}: web_identity_token_file requires role_arn"))),
            (None, None) => match profile.get("credential_process") {
                Some(line) if fixed.is_none() => process::credential_process(line, &origin),
                _ => return Ok(fixed),
            },
        };
        keys.map(Some)
    }

    fn assume_role(&self, role: &str, profile: &Profile, visited: &[&str], origin: &str) -> Result<Keys, Failure> {
        let source = self.role_source(profile, visited, origin)?.credential;
        let mut fixed = StaticCredentialProvider::new(&source.access_key_id, &source.secret_access_key);
        if let Some(token) = &source.session_token {
            fixed = fixed.with_session_token(token);
        }
        let signer = Signer::new(self.context.clone(), fixed, RequestSigner::new("sts", &self.region));
        let mut provider = AssumeRoleCredentialProvider::new(role.to_owned(), signer)
            .with_role_session_name(profile.get("role_session_name").unwrap_or(SESSION_NAME).to_owned())
            .with_region(self.region.clone())
            .with_sts_endpoint(&self.sts);
        if let Some(id) = profile.get("external_id") {
            provider = provider.with_external_id(id.to_owned());
        }
        if let Some(seconds) = profile.get("duration_seconds") {
            let seconds = seconds.parse().map_err(|_| permanent(format!("{origin}: duration_seconds is not a number")));
            provider = provider.with_duration_seconds(seconds?);
        }
        match block_on(provider.provide_credential(self.context)) {
            // `reqsign` accepts only AWS-style ARNs. The AWS CLI also accepts Ceph and MinIO ARNs.
            Err(error) if error.kind() == ErrorKind::RequestInvalid => {
                aws_cli(profile, &format!("{origin} ({error})")).map(|keys| Keys { origin: origin.into(), ..keys })
            }
            result => keys(result, origin),
        }
    }

    /// The credentials that authorize a profile to assume its role.
    fn role_source(&self, profile: &Profile, visited: &[&str], origin: &str) -> Result<Keys, Failure> {
        let invalid = |reason: String| permanent(format!("{origin}: {reason}"));
        let (name, keys) = match (profile.get("source_profile"), profile.get("credential_source")) {
            (Some(name), None) => {
                let source = Profile::read(name).map_err(Failure::Permanent)?;
                let source = source.ok_or_else(|| invalid(format!("there is no source profile {name:?}")))?;
                (name, self.profile(&source, &[visited, &[&profile.name]].concat())?)
            }
            (None, Some(name)) => match name.to_lowercase().as_str() {
                "environment" => (name, environment()?),
                "ecscontainer" => (name, self.container()?),
                "ec2instancemetadata" => (name, Some(self.instance_metadata()?)),
                _ => return Err(invalid(format!("credential_source {name:?} is not supported"))),
            },
            _ => return Err(invalid("role_arn requires either source_profile or credential_source".into())),
        };
        keys.ok_or_else(|| invalid(format!("the source {name:?} has no credentials")))
    }

    fn web_identity(&self, role: &str, file: &str, session: Option<&str>, origin: &str) -> Result<Keys, Failure> {
        let provider = AssumeRoleWithWebIdentityCredentialProvider::with_config(role.to_owned(), file.into())
            .with_role_session_name(session.unwrap_or(SESSION_NAME).to_owned())
            .with_sts_endpoint(&self.sts);
        keys(block_on(provider.provide_credential(self.context)), origin)
    }

    /// ECS task roles and EKS Pod Identity.
    fn container(&self) -> Result<Option<Keys>, Failure> {
        let Some((origin, url)) = container_url(variable(RELATIVE_URI), variable(FULL_URI)).map_err(permanent)? else {
            return Ok(None);
        };
        let mut provider = ECSCredentialProvider::new().with_endpoint(url);
        if let Some(file) = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            provider = provider.with_auth_token_file(file);
        }
        keys(block_on(provider.provide_credential(self.context)), origin).map(Some)
    }

    fn instance_metadata(&self) -> Result<Keys, Failure> {
        match block_on(IMDSv2CredentialProvider::new().provide_credential(self.context)) {
            Ok(None) => Err(permanent("AWS_EC2_METADATA_DISABLED disables access to instance metadata".into())),
            result => keys(result, "instance metadata"),
        }
    }
}

fn aws_cli(profile: &Profile, origin: &str) -> Result<Keys, Failure> {
    process::aws_cli(&profile.name, profile.get("credential_source").is_some(), origin)
}

/// The variable that configures container credentials, and their URL.
fn container_url(relative: Option<String>, full: Option<String>) -> Result<Option<(&'static str, String)>, String> {
    let (origin, url) = match (relative, full) {
        (Some(path), _) => (RELATIVE_URI, format!("http://169.254.170.2/{}", path.trim_start_matches('/'))),
        (None, Some(url)) => (FULL_URI, url),
        (None, None) => return Ok(None),
    };
    // The request carries an authorization token, so it must not cross a network unencrypted.
    match url.parse::<Uri>() {
        Ok(parsed) if parsed.scheme_str() == Some("https") || is_local(&parsed) => Ok(Some((origin, url))),
        _ => Err(format!("{origin} must be an https URL, or have a loopback or link-local address")),
    }
}

/// Converts a provider's result. An error message includes all its causes, on one line.
fn keys(result: reqsign_core::Result<Option<Credential>>, origin: &str) -> Result<Keys, Failure> {
    let failed = |reason: &str| format!("cannot get credentials from {origin}: {reason}");
    match result {
        Ok(Some(credential)) if !credential.access_key_id.is_empty() && !credential.secret_access_key.is_empty() => {
            Ok(Keys { credential, origin: origin.to_owned() })
        }
        Ok(_) => Err(permanent(failed("the response contains no credentials"))),
        Err(error) => {
            let causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
            let causes = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
            let message = failed(&causes.split_whitespace().collect::<Vec<_>>().join(" "));
            let is_transient = error.is_retryable() || error.kind() == ErrorKind::RateLimited;
            Err(if is_transient { Failure::Transient(message) } else { permanent(message) })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_token_is_sent_only_locally_or_over_tls() {
        let accepts = |url: &str| container_url(None, Some(url.into())).is_ok();
        for url in ["http://127.0.0.1:9/a", "http://[::1]/", "http://169.254.170.23/v1", "https://sts.example/"] {
            assert!(accepts(url), "{url}");
        }
        for url in ["http://sts.example/", "http://192.0.2.1/", "http://127.0.0.1@sts.example/", "not a url"] {
            assert!(!accepts(url), "{url}");
        }
        let (_, url) = container_url(Some("@sts.example/".into()), None).expect("valid").expect("configured");
        assert_eq!(url.parse::<Uri>().expect("a URL").host(), Some("169.254.170.2"));
    }
}
