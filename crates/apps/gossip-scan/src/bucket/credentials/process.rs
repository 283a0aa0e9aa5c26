//! Gets credentials from another program.

use super::{Keys, permanent};
use crate::bucket::request::Failure;
use serde::Deserialize;
use std::process::{Command, Stdio};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    expiration: Option<String>,
}

/// Runs a profile's `credential_process`. The provider in `reqsign` does not accept shell quoting.
pub(super) fn credential_process(line: &str, origin: &str) -> Result<Keys, Failure> {
    let words = shlex::split(line).unwrap_or_default();
    let Some((program, arguments)) = words.split_first() else {
        return Err(permanent(format!("{origin}: credential_process is not a valid command line")));
    };
    run(Command::new(program).args(arguments), origin)
}

/// Gets credentials from the AWS CLI, which manages interactive sign-ins and their token caches.
pub(super) fn aws_cli(profile: &str, allow_metadata: bool, origin: &str) -> Result<Keys, Failure> {
    let mut aws = Command::new("aws");
    aws.args(["configure", "export-credentials", "--format", "process", "--profile", profile]);
    if !allow_metadata {
        aws.env("AWS_EC2_METADATA_DISABLED", "true");
    }
    run(&mut aws, origin)
}

fn run(program: &mut Command, origin: &str) -> Result<Keys, Failure> {
    let name = program.get_program().to_string_lossy().into_owned();
    let failed =
        |reason: String| permanent(format!("{origin}: cannot get credentials from the program {name}: {reason}"));
    let output = program.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| failed(format!("{error}. Install it, or set AWS_ACCESS_KEY_ID")))?;
    if !output.status.success() {
        return Err(failed(output.status.to_string()));
    }
    let output: Output = serde_json::from_slice(&output.stdout)
        .map_err(|_| failed("its output is not in the credential_process format".into()))?;
    let mut keys =
        Keys::fixed(&output.access_key_id, &output.secret_access_key, output.session_token.as_deref(), origin);
    keys.credential.expires_in = output.expiration.and_then(|time| time.parse().ok());
    Ok(keys)
}
