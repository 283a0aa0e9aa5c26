//! Roles, web identity, container credentials and instance metadata, on a loopback mock and without the AWS CLI.

use crate::sandbox::{Outcome, Sandbox, token};
use crate::store::{Faults, Request, Store};
use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

/// The prefix of the role ARNs. The role `step` yields keys that the store rejects.
const ROLES: &str = "arn:aws:iam::123456789012:role";
const BASE: &str = "[profile base]\naws_access_key_id = base\naws_secret_access_key = x\n";

struct Setup {
    sandbox: Sandbox,
    store: Store,
    /// The URL of the credential services.
    url: String,
    calls: Arc<Mutex<Vec<String>>>,
}

/// Returns a description of the call, the status and the body. `count` is the number of earlier calls.
fn respond(request: &Request, count: usize) -> (String, u16, String) {
    let json = |token: &str, year: u32| {
        format!(
            r#"{{"Code":"Success","AccessKeyId":"somebody","SecretAccessKey":"x","Token":"{token}","Expiration":"{year}-01-01T00:00:00Z"}}"#
        )
    };
    // Key ids from STS have at least 16 characters.
    let xml = |action: &str, id: &str| {
        format!(
            "<{action}Response><{action}Result><Credentials><AccessKeyId>{id:0<16}</AccessKeyId>\
             <SecretAccessKey>x</SecretAccessKey><SessionToken>t</SessionToken>\
             <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></{action}Result></{action}Response>"
        )
    };
    let authorization = request.headers.get("authorization").map_or("", String::as_str);
    let container = format!("container {authorization}");
    let body = String::from_utf8_lossy(&request.body);
    match (request.bucket.as_str(), request.key.as_str()) {
        ("container", "busy") if count == 0 => (container, 503, String::new()),
        ("container", "outdated") if count == 0 => (container, 200, json("t", 2001)),
        ("container", "revoked") if count == 0 => (container, 200, json("expired", 2999)),
        ("container", _) => (container, 200, json("t", 2999)),
        ("latest", "api/token") => ("metadata token".into(), 200, "session".into()),
        ("latest", key) if key.ends_with('/') => ("metadata roles".into(), 200, "reader".into()),
        ("latest", _) => ("metadata keys".into(), 200, json("t", 2999)),
        _ if body.contains("WebIdentityToken=jwt&") => {
            ("web identity".into(), 200, xml("AssumeRoleWithWebIdentity", "somebody"))
        }
        _ => {
            let role = request.query["RoleArn"].rsplit('/').next().expect("a name");
            let caller = authorization.split(['=', '/']).nth(1).expect("a signature").trim_end_matches('0');
            let call = format!("{caller} assumes {role}{}", request.query.get("ExternalId").map_or("", String::as_str));
            let denial = "<ErrorResponse><Error><Code>AccessDenied</Code><Message>no</Message></Error></ErrorResponse>";
            match role {
                "denied" => (call, 403, denial.into()),
                "step" => (call, 200, xml("AssumeRole", "step")),
                _ => (call, 200, xml("AssumeRole", "somebody")),
            }
        }
    }
}

impl Setup {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("a port"));
        let calls = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&calls);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.expect("a connection");
                let request = Request::read(&mut BufReader::new(&stream)).expect("a request").expect("a request");
                let mut log = log.lock().expect("a lock");
                let (call, status, body) = respond(&request, log.len());
                log.push(call);
                let length = body.len();
                write!(stream, "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
                    .expect("the client waits");
            }
        });
        let store = Store::start(Faults::default());
        store.put("corpus/a", token(1));
        let sandbox = Sandbox::new();
        sandbox.write("token", "jwt\n");
        Self { sandbox, store, url, calls }
    }

    /// Scans with this text in the default profile. Returns the calls that the credential services received.
    fn scan(&self, profile: &str, variables: &[(&str, &str)]) -> (Outcome, Vec<String>) {
        self.sandbox.write("config", format!("[default]\n{profile}\n{BASE}"));
        let mut command = self.sandbox.command("", "s3://corpus");
        self.store.configure(&mut command);
        command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY").env("PATH", "/nonexistent");
        command.env("AWS_CONFIG_FILE", "config").env("AWS_ENDPOINT_URL_STS", &self.url);
        command.env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.url).envs(variables.iter().copied());
        let outcome = command.output().expect("it runs").into();
        (outcome, std::mem::take(&mut self.calls.lock().expect("a lock")))
    }

    #[track_caller]
    fn succeeds(&self, profile: &str, variables: &[(&str, &str)], expected: &[&str]) {
        let (outcome, calls) = self.scan(profile, variables);
        assert_eq!(outcome.code, 1, "{outcome:?}");
        assert_eq!(calls, expected);
    }

    #[track_caller]
    fn fails(&self, profile: &str, variables: &[(&str, &str)], message: &str) -> Vec<String> {
        let (outcome, calls) = self.scan(profile, variables);
        assert!(outcome.code == 2 && outcome.stderr.contains(message), "{outcome:?}");
        assert_eq!(outcome.stderr.lines().count(), 1, "{outcome:?}");
        calls
    }
}

#[test]
fn profiles_assume_roles() {
    let setup = Setup::new();
    let role = format!("role_arn = {ROLES}/reader");
    setup.succeeds(&format!("{role}\nsource_profile = base\nexternal_id = -7"), &[], &["base assumes reader-7"]);
    let own_keys = format!("{role}\nsource_profile = default\naws_access_key_id = own\naws_secret_access_key = x");
    setup.succeeds(&own_keys, &[], &["own assumes reader"]);
    let chain = format!("{role}\nsource_profile = b\n[profile b]\nrole_arn = {ROLES}/step\nsource_profile = base");
    setup.succeeds(&chain, &[], &["base assumes step", "step assumes reader"]);
    let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*format!("{}/container", setup.url))];
    let from_container = format!("{role}\ncredential_source = EcsContainer");
    setup.succeeds(&from_container, &container, &["container ", "somebody assumes reader"]);

    // A failure does not fall through to the next provider.
    setup.fails(&format!("role_arn = {ROLES}/denied\nsource_profile = base"), &container, "AccessDenied");
    setup.fails(&format!("{role}\nsource_profile = default"), &[], "cycle");
    setup.fails(&format!("{role}\nsource_profile = typo"), &[], "no source profile \"typo\"");
    setup.fails(&role, &[], "requires either source_profile or credential_source");
    setup.fails(&format!("{role}\nsource_profile = base\nmfa_serial = 1"), &[], "the program aws");
    setup.fails("role_arn = arn:aws:iam:::role/ceph\nsource_profile = base", &[], "the program aws");
}

#[test]
fn a_web_identity_comes_from_variables_or_a_profile() {
    let setup = Setup::new();
    let role = format!("{ROLES}/reader");
    setup.succeeds("", &[("AWS_ROLE_ARN", &role), ("AWS_WEB_IDENTITY_TOKEN_FILE", "token")], &["web identity"]);
    setup.succeeds(&format!("role_arn = {role}\nweb_identity_token_file = token"), &[], &["web identity"]);
    setup.fails("", &[("AWS_ROLE_ARN", &role), ("AWS_WEB_IDENTITY_TOKEN_FILE", "typo")], "typo: No such file");
    setup.fails("", &[("AWS_WEB_IDENTITY_TOKEN_FILE", "token")], "requires AWS_ROLE_ARN");
}

#[test]
fn container_credentials_are_cached_retried_and_refreshed() {
    let setup = Setup::new();
    for (path, calls) in [("ready", 1), ("busy", 2), ("outdated", 2), ("revoked", 2)] {
        let url = format!("{}/container/{path}", setup.url);
        let variables =
            [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token")];
        setup.succeeds("", &variables, &vec!["container jwt"; calls]);
    }
}

#[test]
fn instance_metadata_is_opt_in() {
    let setup = Setup::new();
    let unset = [("AWS_EC2_METADATA_DISABLED", "")];
    assert!(setup.fails("", &unset, "no credentials were found").is_empty());
    let calls = ["metadata token", "metadata roles", "metadata keys", "somebody assumes reader"];
    setup.succeeds("", &[("AWS_EC2_METADATA_DISABLED", "false")], &calls[..3]);
    let role = format!("role_arn = {ROLES}/reader\ncredential_source = Ec2InstanceMetadata");
    setup.succeeds(&role, &unset, &calls);
    assert!(setup.fails(&role, &[], "AWS_EC2_METADATA_DISABLED").is_empty());
}
