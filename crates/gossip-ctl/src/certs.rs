//! `gossipctl certs`: creates and inspects certificates.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_common::atomic_file::AtomicFile;
use gossip_common::data_folder::{check_not_node_file, is_same_file};
use gossip_common::names;
use gossip_common::roles::{Role, RoleKind, SCHEME};
use gossip_tls::{CertificateDer, NODE, pem, text};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use serde_json::json;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

use super::args::{CertsCommand, IssueArgs};
use super::failure::Failure;
use super::global::Global;
use super::invoked::GOSSIPCTL;
use super::show::{self, Report};

const DAY: i64 = 24 * 60 * 60;
/// Certificates are backdated by this many seconds, because clocks differ.
const BACKDATE_SECONDS: i64 = 60 * 60;
const CA_DAYS: u32 = 3_650;

pub(super) fn certs(global: &Global, command: &CertsCommand, out: &mut dyn Write) -> Result<(), Failure> {
    let report = match command {
        CertsCommand::Init { directory } => init(&directory.dir)?,
        CertsCommand::Node { names, issue: args } => {
            for name in names.iter().filter(|name| *name != "*") {
                names::check_node(name).map_err(|e| Failure::Usage(format!("NAME: {e}")))?;
            }
            let role_lists = names.iter().map(|name| vec![format!("node/{name}")]);
            issue(args, role_lists)?
        }
        CertsCommand::Client { roles, issue: args } => {
            roles.iter().try_for_each(|role| check_role(role))?;
            issue(args, [roles.clone()].into_iter())?
        }
        CertsCommand::Show { files } => describe(files)?,
    };
    Ok(global.print(out, &report)?)
}

fn check_role(role: &str) -> Result<(), Failure> {
    Role::parse_client(role).map(drop).map_err(|e| Failure::Usage(format!("ROLE: {e}")))
}

fn generation_failed(error: rcgen::Error) -> Failure {
    Failure::Internal(format!("cannot create a certificate: {error}"))
}

/// The parameters that all certificates share.
fn params(name: &str, days: u32) -> Result<CertificateParams, Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = i64::try_from(now).unwrap_or(i64::MAX / 2);
    let at = |seconds: i64| {
        let time =
            ASN1Time::from_timestamp(seconds).map_err(|e| Failure::Internal(format!("the clock is wrong: {e}")))?;
        Ok::<_, Failure>(time.to_datetime())
    };

    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (at(now - BACKDATE_SECONDS)?, at(now + i64::from(days) * DAY)?);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn init(dir: &Path) -> Result<Report, Failure> {
    let cert_file = dir.join("ca.crt");
    let key_file = dir.join("ca.key");
    check_not_node_file(&key_file).map_err(Failure::Usage)?;
    if let Some(existing) = [&key_file, &cert_file].into_iter().find(|file| file.exists()) {
        let problem =
            "already exists. A new CA would invalidate every certificate of the old one: choose another --dir";
        return Err(Failure::Internal(format!("{} {problem}", existing.display())));
    }

    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(generation_failed)?;
    let mut params = params("", CA_DAYS)?;
    // Each CA gets its own name, so that the old and new ones stay distinct during a rotation.
    let mark = hex::encode(&params.key_identifier(&key)[..4]);
    params.distinguished_name.push(DnType::CommonName, format!("gossip-rs CA {mark}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let cert = params.self_signed(&key).map_err(generation_failed)?;

    fs::create_dir_all(dir).map_err(|e| Failure::Internal(format!("--dir: cannot create {}: {e}", dir.display())))?;
    write_pair((&cert_file, &cert.pem()), (&key_file, &key.serialize_pem()))?;

    let files = vec![cert_file.display().to_string(), key_file.display().to_string()];
    let text = format!("{}: distribute it to every node and client\n{}: keep it private", files[0], files[1]);
    Ok(show::done(text, json!({ "files": files })))
}

/// A certificate to issue.
struct Request {
    /// For example `worker/search`. Never empty.
    roles: Vec<String>,
    cert_file: PathBuf,
    key_file: PathBuf,
}

impl Request {
    fn new(roles: Vec<String>, args: &IssueArgs) -> Self {
        let default = match roles[0].strip_prefix("node/") {
            // The name `ca` would overwrite `ca.key`. Some file systems ignore case.
            Some(name) if !name.eq_ignore_ascii_case("ca") => name.to_owned(),
            _ => roles.join("-").replace('/', "-"),
        };
        let stem = args.name.clone().unwrap_or_else(|| default.replace('*', "all"));
        let file = |extension| args.directory.dir.join(format!("{stem}.{extension}"));
        Request { roles, cert_file: file("crt"), key_file: file("key") }
    }

    fn uris(&self) -> impl Iterator<Item = String> {
        self.roles.iter().map(|role| format!("{SCHEME}{role}"))
    }

    /// Existing files may be replaced only by a renewal, which has the same roles.
    fn check_overwrite(&self, dir: &Path) -> Result<(), Failure> {
        check_not_node_file(&self.key_file).map_err(Failure::Usage)?;
        let others = [dir.join("ca.key"), dir.join("ca.crt"), self.cert_file.clone()];
        if let Some(other) = others.iter().find(|other| is_same_file(&self.key_file, other)) {
            let problem = format!("{} would overwrite {}", self.key_file.display(), other.display());
            return Err(Failure::Usage(format!("{problem}: choose another --name")));
        }

        let Some(existing) = [&self.key_file, &self.cert_file].into_iter().find(|file| file.exists()) else {
            return Ok(());
        };
        let wanted: BTreeSet<Role> = self.uris().filter_map(|uri| Role::from_uri(&uri)).collect();
        let certificates = read_certificates(&self.cert_file).unwrap_or_default();
        let is_renewal =
            certificates.first().and_then(|der| X509Certificate::from_der(der).ok()).is_some_and(|(_, old)| {
                !old.is_ca() && uris(&old).into_iter().filter_map(Role::from_uri).collect::<BTreeSet<_>>() == wanted
            });
        if is_renewal {
            return Ok(());
        }
        Err(Failure::Usage(format!(
            "{} exists, and does not belong to a certificate for {}: choose another --name, or remove it",
            existing.display(),
            self.roles.join(", ")
        )))
    }
}

fn file_error(file: &Path, problem: impl std::fmt::Display) -> Failure {
    Failure::Internal(format!("{}: {problem}", file.display()))
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let bytes = text::read(file).map_err(|e| file_error(file, e))?;
    Ok(pem::certificates(&bytes).map_err(|e| file_error(file, e))?.certificates)
}

fn uris<'a>(certificate: &X509Certificate<'a>) -> Vec<&'a str> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|names| &names.value.general_names);
    names.filter_map(|name| if let GeneralName::URI(uri) = name { Some(*uri) } else { None }).collect()
}

/// Loads the CA. During a rotation `ca.crt` has several certificates, so this picks the one that matches `ca.key`.
fn load_ca(dir: &Path) -> Result<Issuer<'static, KeyPair>, Failure> {
    let key_file = dir.join("ca.key");
    let cert_file = dir.join("ca.crt");
    let key = text::read(&key_file)
        .map_err(|e| file_error(&key_file, format!("{e}: create it with `{GOSSIPCTL} certs init`")))?;
    let key = pem::private_key(&key).map_err(|e| file_error(&key_file, e))?;
    let key = KeyPair::try_from(&key)
        .map_err(|e| file_error(&key_file, format!("{e}; `openssl pkey` converts a key to PKCS #8")))?;

    let certificates = read_certificates(&cert_file)?;
    let is_usable = |der: &&CertificateDer<'_>| {
        X509Certificate::from_der(der).is_ok_and(|(_, ca)| {
            *ca.public_key().subject_public_key.data == *key.public_key_raw()
                && ca.validity().not_after > ASN1Time::now()
        })
    };
    let ca = certificates.iter().find(is_usable);
    let ca =
        ca.ok_or_else(|| file_error(&cert_file, "the file contains no unexpired certificate that matches ca.key"))?;
    Issuer::from_ca_cert_der(ca, key).map_err(|e| file_error(&cert_file, e))
}

/// Issues one certificate for each list of roles. Writes nothing if any file name conflicts.
fn issue(args: &IssueArgs, role_lists: impl Iterator<Item = Vec<String>>) -> Result<Report, Failure> {
    let ca = load_ca(&args.directory.dir)?;
    let requests: Vec<_> = role_lists.map(|roles| Request::new(roles, args)).collect();
    for request in &requests {
        request.check_overwrite(&args.directory.dir)?;
        if requests.iter().any(|other| other.key_file == request.key_file && other.roles != request.roles) {
            let problem = "two certificates would use this file: create them separately, with --name";
            return Err(Failure::Usage(format!("{}: {problem}", request.key_file.display())));
        }
    }

    let mut files = Vec::new();
    for request in &requests {
        let mut params = params(&request.roles[0], args.days)?;
        for uri in request.uris() {
            params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(generation_failed)?));
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if request.roles[0].starts_with("node/") {
            params.subject_alt_names.push(SanType::DnsName(NODE.try_into().map_err(generation_failed)?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }

        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(generation_failed)?;
        let cert = params.signed_by(&key, &ca).map_err(generation_failed)?;
        write_pair((&request.cert_file, &cert.pem()), (&request.key_file, &key.serialize_pem()))?;
        files.extend([&request.cert_file, &request.key_file].map(|file| file.display().to_string()));
    }
    Ok(show::done(files.join("\n"), json!({ "files": files })))
}

/// Writes a certificate and its key, each atomically. A reader that runs between the two writes sees a mismatch and
/// retries. The certificate is written first, so that repeating an interrupted command counts as a renewal.
fn write_pair((cert_file, cert): (&Path, &str), (key_file, key): (&Path, &str)) -> Result<(), Failure> {
    for (file, text, mode) in [(cert_file, cert, 0o644), (key_file, key, 0o600)] {
        let written = AtomicFile::create(file).and_then(|mut new| {
            new.set_permissions(Permissions::from_mode(mode))?;
            new.write_all(text.as_bytes())?;
            new.keep()
        });
        written.map_err(|e| Failure::Internal(format!("cannot write {}: {e}", file.display())))?;
    }
    Ok(())
}

fn describe(files: &[PathBuf]) -> Result<Report, Failure> {
    let mut rows = Vec::new();
    let mut all = Vec::new();
    let mut warnings = String::new();
    for file in files {
        for der in read_certificates(file)? {
            let (_, cert) = X509Certificate::from_der(&der)
                .map_err(|e| file_error(file, format!("a certificate cannot be read: {e}")))?;
            let uris = uris(&cert);
            let allows: Vec<String> = uris.iter().filter_map(|uri| Some(Role::from_uri(uri)?.describe())).collect();
            let allows = match allows.join(", ") {
                _ if cert.is_ca() => "signs certificates".into(),
                none if none.is_empty() => "nothing: it has no role".into(),
                allows => allows,
            };

            let until = cert.validity().not_after.timestamp();
            let until = UNIX_EPOCH + Duration::from_secs(u64::try_from(until).unwrap_or_default());
            let day = humantime::format_rfc3339_seconds(until).to_string();
            let left = until.duration_since(SystemTime::now()).map(|left| left.as_secs() / DAY as u64);
            let when = left.as_ref().map_or_else(|_| "expired".into(), |days| format!("{days} days"));

            let file = file.display().to_string();
            let issuer = cert.issuer().to_string();
            rows.push(vec![file.clone(), allows.clone(), day[..10].to_owned(), when, issuer.clone()]);
            let problems = problems(&cert);
            warnings.extend(problems.iter().map(|problem| format!("\n{file}: {}", show::printable(problem))));
            all.push(json!({
                "file": file, "names": uris, "allows": allows, "not_after": day, "expired": left.is_err(), "issuer": issuer,
                "problems": problems,
            }));
        }
    }

    let text = show::table(&["FILE", "ALLOWS", "UNTIL", "LEFT", "ISSUER"], &rows) + &warnings;
    Ok(Report { json: json!({ "certificates": all }), text })
}

/// The reasons why nodes would reject a certificate or ignore one of its roles, apart from its issuer and its expiry.
fn problems(cert: &X509Certificate<'_>) -> Vec<String> {
    let uris = uris(cert);
    if cert.is_ca() {
        let has_role = uris.iter().any(|uri| uri.starts_with(SCHEME));
        return has_role.then(|| "it is a CA, so it cannot be used for its roles".into()).into_iter().collect();
    }

    let mut problems: Vec<_> =
        uris.iter().filter_map(|uri| Role::from_uri(uri).is_none().then(|| malformed(uri))?).collect();

    let is_node = uris.iter().filter_map(|uri| Role::from_uri(uri)).any(|role| role.kind == RoleKind::Node);
    // Without the extension, every usage is allowed.
    let usages = cert.extended_key_usage().ok().flatten().map(|extension| extension.value);
    let names = cert.subject_alternative_name().ok().flatten();
    let is_node_name =
        |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(name) if name.eq_ignore_ascii_case(NODE));
    let has_node_name = names.is_some_and(|names| names.value.general_names.iter().any(is_node_name));

    let checks = [
        (usages.is_some_and(|usages| !usages.client_auth), "it lacks the extended key usage clientAuth".to_owned()),
        (
            is_node && usages.is_some_and(|usages| !usages.server_auth),
            "it lacks the extended key usage serverAuth".into(),
        ),
        (is_node && !has_node_name, format!("it lacks the DNS name {NODE}")),
        (
            cert.validity().not_before > ASN1Time::now(),
            format!("it is not valid before {}", cert.validity().not_before),
        ),
    ];
    problems.extend(
        checks.into_iter().filter(|(fails, _)| *fails).map(|(_, problem)| format!("{problem}, so nodes reject it")),
    );
    problems
}

/// Explains why a URI is not a valid role. Returns `None` for a URI of another scheme, such as a SPIFFE ID.
fn malformed(uri: &str) -> Option<String> {
    let problem = Role::parse_client(uri.strip_prefix(SCHEME)?).err()?;
    Some(format!("{uri} is not a valid role, and grants nothing: {problem}"))
}
