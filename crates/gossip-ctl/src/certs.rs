//! `gossipctl certs`: creates and inspects certificates.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_common::atomic_file::AtomicFile;
use gossip_common::names;
use gossip_common::roles::Role;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use serde_json::json;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;
use x509_parser::time::ASN1Time;

use super::args::{CertsCommand, Global, IssueArgs};
use super::show::{self, Report};
use super::{Failure, print};

const DAY: i64 = 24 * 60 * 60;
/// Certificates are backdated by this many seconds, because clocks differ.
const BEFORE: i64 = 60 * 60;
const CA_DAYS: u32 = 3_650;

pub(super) fn certs(global: &Global, command: &CertsCommand, out: &mut dyn Write) -> Result<(), Failure> {
    let report = match command {
        CertsCommand::Init { directory } => init(&directory.dir)?,
        CertsCommand::Node { names, issue: life } => {
            for name in names.iter().filter(|name| *name != "*") {
                names::check_node(name).map_err(|e| Failure::Line(format!("NAME: {e}")))?;
            }
            let each = names.iter().map(|name| vec![format!("node/{name}")]);
            issue(life, each)?
        }
        CertsCommand::Client { roles, issue: life } => {
            roles.iter().try_for_each(|role| check_role(role))?;
            issue(life, [roles.clone()].into_iter())?
        }
        CertsCommand::Show { files } => explained(files)?,
    };
    Ok(print(out, global, &report)?)
}

fn check_role(role: &str) -> Result<(), Failure> {
    Role::parse_client(role).map(drop).map_err(|e| Failure::Line(format!("ROLE: {e}")))
}

fn own(error: rcgen::Error) -> Failure {
    Failure::Own(format!("cannot make a certificate: {error}"))
}

/// What all of them have in common.
fn params(name: &str, days: u32) -> Result<CertificateParams, Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = i64::try_from(now).unwrap_or(i64::MAX / 2);
    let at = |seconds: i64| {
        let time = ASN1Time::from_timestamp(seconds).map_err(|e| Failure::Own(format!("the clock is wrong: {e}")))?;
        Ok::<_, Failure>(time.to_datetime())
    };
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (at(now - BEFORE)?, at(now + i64::from(days) * DAY)?);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn init(dir: &Path) -> Result<Report, Failure> {
    let (cert_file, key_file) = (dir.join("ca.crt"), dir.join("ca.key"));
    if let Some(there) = [&key_file, &cert_file].into_iter().find(|file| file.exists()) {
        let problem =
            "is there already. A new CA makes every certificate of the old one worthless: choose another --dir";
        return Err(Failure::Own(format!("{} {problem}", there.display())));
    }
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(own)?;
    let mut params = params("", CA_DAYS)?;
    // Each CA gets its own name, so that the old and new ones stay distinct during a rotation.
    let mark: String = params.key_identifier(&key).iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    params.distinguished_name.push(DnType::CommonName, format!("gossip-rs CA {mark}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let cert = params.self_signed(&key).map_err(own)?;
    fs::create_dir_all(dir).map_err(|e| Failure::Own(format!("--dir: cannot make {}: {e}", dir.display())))?;
    write_pair((&cert_file, &cert.pem()), (&key_file, &key.serialize_pem()))?;
    let files = vec![cert_file.display().to_string(), key_file.display().to_string()];
    let text = format!("{}: give it to every node and client\n{}: keep it to yourself", files[0], files[1]);
    Ok(show::done(text, json!({ "files": files })))
}

/// One certificate for each of these lists of names.
fn issue(life: &IssueArgs, each: impl Iterator<Item = Vec<String>>) -> Result<Report, Failure> {
    let dir = &life.directory.dir;
    let read = |name: &str| {
        let file = dir.join(name);
        fs::read_to_string(&file)
            .map_err(|e| Failure::Own(format!("{}: {e}: make it with `gossipctl certs init`", file.display())))
    };
    let unfit = |name: &str, e: rcgen::Error| Failure::Own(format!("{}: {e}", dir.join(name).display()));
    let ca_key = KeyPair::from_pem(&read("ca.key")?).map_err(|e| unfit("ca.key", e))?;
    let ca = Issuer::from_ca_cert_pem(&read("ca.crt")?, ca_key).map_err(|e| unfit("ca.crt", e))?;
    let mut files = Vec::new();
    for names in each {
        let is_node = names[0].starts_with("node/");
        let mut params = params(&names[0], life.days)?;
        for name in &names {
            let uri = format!("gossip:{name}").try_into().map_err(own)?;
            params.subject_alt_names.push(SanType::URI(uri));
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if is_node {
            params.subject_alt_names.push(SanType::DnsName(gossip_tls::NODE.try_into().map_err(own)?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(own)?;
        let cert = params.signed_by(&key, &ca).map_err(own)?;
        let stem = names.join("-").replace('*', "all").replace('/', "-");
        let stem = if is_node { stem.trim_start_matches("node-") } else { &stem };
        let (cert_file, key_file) = (dir.join(format!("{stem}.crt")), dir.join(format!("{stem}.key")));
        write_pair((&cert_file, &cert.pem()), (&key_file, &key.serialize_pem()))?;
        files.extend([cert_file.display().to_string(), key_file.display().to_string()]);
    }
    Ok(show::done(files.join("\n"), json!({ "files": files })))
}

/// Writes a certificate and its key, each atomically. A reader that comes between the two sees a mismatch and waits.
fn write_pair((cert_file, cert): (&Path, &str), (key_file, key): (&Path, &str)) -> Result<(), Failure> {
    for (file, text, mode) in [(key_file, key, 0o600), (cert_file, cert, 0o644)] {
        let written = AtomicFile::create(file).and_then(|mut fresh| {
            fresh.write_all(text.as_bytes())?;
            fresh.keep()?;
            fs::set_permissions(file, Permissions::from_mode(mode))
        });
        written.map_err(|e| Failure::Own(format!("cannot write {}: {e}", file.display())))?;
    }
    Ok(())
}

fn explained(files: &[PathBuf]) -> Result<Report, Failure> {
    let (mut rows, mut all) = (Vec::new(), Vec::new());
    for file in files {
        let bad = |e: String| Failure::Own(format!("{}: {e}", file.display()));
        let text = fs::read(file).map_err(|e| bad(e.to_string()))?;
        let before = rows.len();
        for pem in Pem::iter_from_buffer(&text) {
            let pem = pem.map_err(|e| bad(format!("it is not a PEM file: {e}")))?;
            if pem.label != "CERTIFICATE" {
                continue;
            }
            let cert = pem.parse_x509().map_err(|e| bad(format!("a certificate cannot be read: {e}")))?;
            let names = cert.subject_alternative_name().ok().flatten();
            let names = names.map(|names| names.value.general_names.as_slice()).unwrap_or_default();
            let uris: Vec<&str> = names
                .iter()
                .filter_map(|name| if let GeneralName::URI(uri) = name { Some(*uri) } else { None })
                .collect();
            let allows: Vec<String> = uris.iter().filter_map(|uri| Some(Role::from_uri(uri)?.describe())).collect();
            let allows = match allows.join(", ") {
                _ if cert.is_ca() => "signs certificates".into(),
                none if none.is_empty() => "nothing here: it names no role".into(),
                allows => allows,
            };
            let until = cert.validity().not_after.timestamp();
            let until = UNIX_EPOCH + Duration::from_secs(u64::try_from(until).unwrap_or_default());
            let day = humantime::format_rfc3339_seconds(until).to_string();
            let left = until.duration_since(SystemTime::now()).map(|left| left.as_secs() / DAY as u64);
            let when = left.as_ref().map_or_else(|_| "expired".into(), |days| format!("{days} days"));
            let (file, issuer) = (file.display().to_string(), cert.issuer().to_string());
            rows.push(vec![file.clone(), allows.clone(), day[..10].to_owned(), when, issuer.clone()]);
            all.push(json!({
                "file": file, "names": uris, "allows": allows, "not_after": day, "expired": left.is_err(), "issuer": issuer,
            }));
        }
        if rows.len() == before {
            return Err(bad("it holds no certificate".into()));
        }
    }
    let text = show::table(&["FILE", "ALLOWS", "UNTIL", "LEFT", "ISSUER"], &rows);
    Ok(Report { json: json!({ "certificates": all }), text })
}
