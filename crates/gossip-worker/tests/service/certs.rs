//! Creates test certificates with `gossipctl certs`, and tests that command.

use std::ops::Range;
use std::path::PathBuf;

use gossip_client::Tls;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256, SanType};
use tempfile::TempDir;
use x509_parser::time::ASN1Time;

use crate::kit::gossipctl;

/// A folder with a CA.
pub(crate) struct Certs(TempDir);

impl Certs {
    pub(crate) fn new() -> Self {
        let certs = Certs(tempfile::tempdir().unwrap());
        certs.make(&["init"]);
        certs
    }

    /// Certificates for n1, n2, n3 and an operator.
    pub(crate) fn of_three_nodes() -> Self {
        let certs = Certs::new();
        certs.make(&["node", "n1", "n2", "n3"]);
        certs.make(&["client", "operator"]);
        certs
    }

    /// The same files in another folder.
    pub(crate) fn copy(&self) -> Self {
        let copy = Certs(tempfile::tempdir().unwrap());
        for file in std::fs::read_dir(self.0.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), copy.0.path().join(file.file_name())).unwrap();
        }
        copy
    }

    pub(crate) fn make(&self, args: &[&str]) {
        let dir = self.0.path().display().to_string();
        let made = gossipctl(&[], &[&["certs"], args, &["--dir", &dir]].concat());
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }

    /// Issues a certificate whose validity is given in days from now.
    pub(crate) fn odd(&self, file: &str, role: &str, from: i64, until: i64) {
        self.custom(file, &format!("gossip:{role}"), from * 86_400..until * 86_400, Vec::new());
    }

    /// Issues a certificate with any URI and usages. `valid` is in seconds from now.
    pub(crate) fn custom(&self, file: &str, uri: &str, valid: Range<i64>, usages: Vec<ExtendedKeyUsagePurpose>) {
        let read = |name| std::fs::read_to_string(self.file(name)).unwrap();
        let ca = Issuer::from_ca_cert_pem(&read("ca.crt"), KeyPair::from_pem(&read("ca.key")).unwrap()).unwrap();
        let at = |seconds| ASN1Time::from_timestamp(ASN1Time::now().timestamp() + seconds).unwrap().to_datetime();
        let mut params = CertificateParams::new(vec![gossip_tls::NODE.to_owned()]).unwrap();
        params.subject_alt_names.push(SanType::URI(uri.try_into().unwrap()));
        params.not_before = at(valid.start);
        params.not_after = at(valid.end);
        params.extended_key_usages = usages;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        std::fs::write(self.file(&format!("{file}.crt")), params.signed_by(&key, &ca).unwrap().pem()).unwrap();
        std::fs::write(self.file(&format!("{file}.key")), key.serialize_pem()).unwrap();
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The flags of a node or of gossipctl with this certificate.
    pub(crate) fn flags(&self, name: &str) -> Vec<String> {
        let file = |name: String| self.file(&name).display().to_string();
        let files = [
            ("--tls-ca", "ca.crt".into()),
            ("--tls-cert", format!("{name}.crt")),
            ("--tls-key", format!("{name}.key")),
        ];
        files.into_iter().flat_map(|(flag, name)| [flag.to_owned(), file(name)]).collect()
    }

    /// A client's TLS settings with this certificate.
    pub(crate) fn tls(&self, name: &str) -> Tls {
        let own = (self.file(&format!("{name}.crt")), self.file(&format!("{name}.key")));
        Tls::open(self.file("ca.crt"), Some(own)).unwrap()
    }
}

fn said(args: &[&str]) -> (String, i32) {
    let output = gossipctl(&[], args);
    let text = [output.stdout, output.stderr].concat();
    (String::from_utf8(text).unwrap(), output.status.code().unwrap())
}

#[test]
fn certificates_are_made_and_explained() {
    let certs = Certs::new();
    certs.make(&["node", "n1", "--days", "20"]);
    certs.make(&["client", "worker/search", "reader/*"]);
    let dir = certs.file("").display().to_string();
    let show = |name: &str| said(&["certs", "show", &certs.file(name).display().to_string()]).0;
    assert!(show("ca.crt").contains("signs certificates"));
    let node = show("n1.crt");
    assert!(node.contains("is node n1") && node.contains("19 days"), "{node}");
    let client = show("worker-search-reader-all.crt");
    assert!(
        client.contains("may process shards in tenant search, may read in every tenant") && client.contains("364 days"),
        "{client}"
    );
    for (args, words, code) in [
        (&["certs", "init", "--dir", &dir][..], "already exists", 255),
        (&["certs", "client", "worker", "--dir", &dir], "ROLE: \"worker\" must be", 254),
        (&["certs", "client", "node/n1", "--dir", &dir], "ROLE: \"node/n1\" must be", 254),
        (&["certs", "node", "n/1", "--dir", &dir], "NAME: \"n/1\" must be", 254),
        (&["certs", "node", "n1", "--dir", "/nowhere"], "gossipctl certs init`", 255),
        (&["certs", "show", &format!("{dir}/ca.key")], "the file contains no certificate", 255),
    ] {
        let (text, exit) = said(args);
        assert!(text.contains(words) && exit == code, "{args:?}: {exit}: {text}");
    }
}

#[test]
fn show_explains_why_nodes_would_reject_a_certificate() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    let certs = Certs::new();
    for (uri, start, usages, expected) in [
        ("gossip:node/n1", -60, vec![ServerAuth], Some("lacks the extended key usage clientAuth")),
        ("gossip:node/n1", -60, vec![ClientAuth], Some("lacks the extended key usage serverAuth")),
        ("gossip:operator/", -60, vec![], Some("has an empty tenant")),
        ("gossip:operator", 600, vec![], Some("not valid before")),
        ("gossip:node/n1", -60, vec![], None),
        ("spiffe://example.org/w", -60, vec![ClientAuth], None),
    ] {
        certs.custom("c", uri, start..3600, usages);
        let (text, _) = said(&["certs", "show", &certs.file("c.crt").display().to_string()]);
        let problems: Vec<_> = text.lines().skip(2).collect();
        assert_eq!(problems.len(), usize::from(expected.is_some()), "{text}");
        assert!(expected.is_none_or(|expected| problems[0].contains(expected)), "{text}");
    }
}

#[test]
fn only_the_owner_can_read_a_key() {
    use std::os::unix::fs::PermissionsExt;
    let certs = Certs::new();
    certs.make(&["node", "n1"]);
    let mode = |name| certs.file(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(["ca.key", "n1.key", "ca.crt", "n1.crt"].map(mode), [0o600, 0o600, 0o644, 0o644]);
}

#[test]
fn only_a_renewal_overwrites_a_key() {
    let certs = Certs::of_three_nodes();
    let dir = certs.file("").display().to_string();
    let read = |name: &str| std::fs::read(certs.file(name)).unwrap();
    std::fs::write(certs.file("ssh.key"), "another program's key").unwrap();
    let protected = ["ca.key", "ca.crt", "operator.key", "ssh.key", "n2.key"];
    let before = protected.map(read);
    let old_n1 = read("n1.key");

    certs.make(&["node", "n1", "ca", "node-1"]);
    assert_ne!(read("n1.key"), old_n1);
    for (file, node) in [("node-ca.crt", "is node ca"), ("node-1.crt", "is node node-1")] {
        assert!(said(&["certs", "show", &certs.file(file).display().to_string()]).0.contains(node), "{file}");
    }
    std::fs::remove_file(certs.file("n3.key")).unwrap();
    std::os::unix::fs::symlink("ca.key", certs.file("n3.key")).unwrap();
    for args in [&["n2", "operator"][..], &["n3"], &["ssh"], &["node-ca"], &["*", "all"], &["n9", "--name", "ca"]] {
        let (text, exit) = said(&[&["certs", "node", "--dir", &dir], args].concat());
        assert!(exit == 254 && text.contains("--name"), "{args:?}: {exit}: {text}");
    }
    certs.make(&["node", "operator", "--name", "node-operator"]);
    assert_eq!(protected.map(read), before);
}

#[test]
fn certificates_are_signed_by_the_ca_of_a_bundle_that_matches_the_key() {
    let old = Certs::new();
    let new = Certs::new();
    let read = |certs: &Certs| std::fs::read_to_string(certs.file("ca.crt")).unwrap();
    let own = read(&new);
    std::fs::write(new.file("ca.crt"), format!("{}\u{feff}{own}", read(&old).trim_end())).unwrap();
    new.make(&["node", "n1"]);
    std::fs::write(new.file("new-only.crt"), own).unwrap();
    for ca in ["ca.crt", "new-only.crt"] {
        let files = gossip_tls::Files { ca: new.file(ca), own: Some((new.file("n1.crt"), new.file("n1.key"))) };
        gossip_tls::Credentials::node("gossip:node/n1".into(), files).unwrap();
    }
    std::fs::write(new.file("ca.crt"), read(&old)).unwrap();
    let (text, exit) = said(&["certs", "node", "n2", "--dir", &new.file("").display().to_string()]);
    assert!(exit == 255 && text.contains("matches ca.key"), "{text}");
}
