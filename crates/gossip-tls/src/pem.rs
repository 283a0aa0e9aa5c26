//! Reads PEM files, tolerating common mistakes in manually edited files.
//!
//! The rustls parser silently skips a block whose `BEGIN` marker is not alone at the start of a line. That drops a CA
//! that was appended with a byte order mark, or to a file without a final newline. So this module finds the blocks, and
//! rustls decodes each one.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// The certificates in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bundle {
    pub certificates: Vec<CertificateDer<'static>>,
    /// A description of each block that is neither a certificate nor part of a key.
    pub ignored: Vec<String>,
}

struct Block {
    label: String,
    /// The text between the markers, without white space. `None` if the block has no `BEGIN` marker.
    body: Option<String>,
}

fn canonical(label: &str, body: &str) -> Vec<u8> {
    format!("{BEGIN}{label}{DASHES}\n{body}\n{END}{label}{DASHES}\n").into_bytes()
}

/// An incomplete block is an error, and does not affect the other blocks.
fn blocks(bytes: &[u8]) -> Vec<Result<Block, String>> {
    // PEM is ASCII, so this removes byte order marks and the padding of UTF-16, even if encodings are mixed.
    let ascii: String = bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte)).collect();
    let lines = ascii.split(['\r', '\n']).filter(|line| !line.trim_start().starts_with('#'));
    // A file that was copied from a JSON string has escaped line breaks.
    let text = lines.collect::<Vec<_>>().join("\n").replace("\\r", "\n").replace("\\n", "\n");
    let mut blocks = Vec::new();
    for (number, section) in text.split(BEGIN).enumerate() {
        let mut rest = section;
        if number > 0 {
            match split_block(number, section) {
                Ok((block, after)) => {
                    blocks.push(Ok(block));
                    rest = after;
                }
                Err(problem) => blocks.push(Err(problem)),
            }
        }
        let stray_labels = rest.split(END).skip(1).map(|after| after.split(['-', '\n']).next().unwrap_or_default());
        blocks.extend(stray_labels.map(|label| Ok(Block { label: label.into(), body: None })));
    }
    blocks
}

/// Splits the text that follows a `BEGIN` marker into its block and the rest.
fn split_block(number: usize, section: &str) -> Result<(Block, &str), String> {
    let (label, after) = section.split_once(DASHES).ok_or("the file has an incomplete BEGIN line")?;
    let (body, after) = after
        .split_once(&format!("{END}{label}{DASHES}"))
        .ok_or_else(|| format!("block {number} has no END line: is the file truncated?"))?;
    Ok((Block { label: label.into(), body: Some(body.split_whitespace().collect()) }, after))
}

/// Reads all certificates.
///
/// # Errors
/// There is no certificate, or one is malformed or in an unsupported format.
pub fn certificates(bytes: &[u8]) -> Result<Bundle, String> {
    let (bundle, mistake) = valid_certificates(bytes);
    mistake.map_or(Ok(bundle), Err)
}

/// Returns the certificates that can be read, and the file's first mistake.
pub(crate) fn valid_certificates(bytes: &[u8]) -> (Bundle, Option<String>) {
    let mut bundle = Bundle::default();
    let mut mistake = None;
    for block in blocks(bytes) {
        let added = block.and_then(|block| bundle.add(block));
        mistake = mistake.or(added.err());
    }
    if bundle.certificates.is_empty() && mistake.is_none() {
        let hint = binary_hint(bytes);
        mistake = Some(format!("the file contains no certificate (PEM, {BEGIN}CERTIFICATE{DASHES}){hint}"));
    }
    (bundle, mistake)
}

impl Bundle {
    fn add(&mut self, Block { label, body }: Block) -> Result<(), String> {
        match (&label[..], body) {
            (_, None) => self.ignored.push(format!("a {label} block without a BEGIN line is ignored")),
            ("CERTIFICATE" | "X509 CERTIFICATE", Some(body)) => {
                let number = self.certificates.len() + 1;
                let decoded = CertificateDer::from_pem_slice(&canonical("CERTIFICATE", &body));
                self.certificates.push(decoded.map_err(|e| format!("certificate {number} is not valid PEM: {e}"))?);
            }
            ("TRUSTED CERTIFICATE", _) => return Err(unsupported(&label, "openssl x509")),
            ("PKCS7" | "CMS", _) => return Err(unsupported(&label, "openssl pkcs7 -print_certs")),
            // One file may hold both the certificate and its key.
            _ if label.ends_with("PRIVATE KEY") || label.ends_with("PARAMETERS") => {}
            _ => self.ignored.push(format!("a {label} block is ignored")),
        }
        Ok(())
    }
}

/// Reads the first private key.
///
/// # Errors
/// There is no private key, or it is malformed or encrypted.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let blocks = blocks(bytes).into_iter().collect::<Result<Vec<_>, _>>()?;
    let key = blocks.into_iter().find(|block| block.label.ends_with("PRIVATE KEY"));
    let Some(Block { label, body: Some(body) }) = key else {
        return Err(format!(
            "the file contains no private key (PEM, {BEGIN}PRIVATE KEY{DASHES}){}",
            binary_hint(bytes)
        ));
    };
    if label.starts_with("ENCRYPTED") || body.starts_with("Proc-Type:") {
        return Err("the key is encrypted: remove its passphrase with `openssl pkey`".into());
    }
    PrivateKeyDer::from_pem_slice(&canonical(&label, &body)).map_err(|e| format!("its {label} cannot be read: {e}"))
}

fn unsupported(label: &str, command: &str) -> String {
    format!("{label} blocks are not supported: convert the file with `{command}`")
}

fn binary_hint(bytes: &[u8]) -> &'static str {
    match bytes {
        [0x30, 0x81..=0x83, ..] => "; it looks like DER or PKCS #12, which openssl can convert",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "-----BEGIN CERTIFICATE-----\nb25l\n-----END CERTIFICATE-----\n";
    const TWO: &str = "-----BEGIN CERTIFICATE-----\ndH\ndv\n-----END CERTIFICATE-----\n";

    fn contents(bytes: &[u8]) -> Vec<Vec<u8>> {
        certificates(bytes).unwrap().certificates.iter().map(|der| der.to_vec()).collect()
    }

    #[test]
    fn an_appended_certificate_is_read_however_it_was_saved() {
        let utf16: Vec<u8> = format!("\u{feff}{TWO}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            format!("{}{TWO}", ONE.trim_end()).into_bytes(),
            format!("{ONE}\u{feff}{TWO}").into_bytes(),
            format!("{ONE}{TWO}").replace('\n', "\r\n").into_bytes(),
            format!("{ONE}{TWO}").replace('\n', "\r").into_bytes(),
            format!("{ONE}{TWO}").replace('\n', " \n    ").into_bytes(),
            format!("{ONE}{TWO}").replace('\n', "\\n").into_bytes(),
            format!("subject=CN = Müller\n{ONE}\nBag Attributes\n{TWO}").into_bytes(),
            [ONE.as_bytes(), &utf16].concat(),
        ] {
            assert_eq!(contents(&bytes), [b"one", b"two"], "{}", String::from_utf8_lossy(&bytes));
        }
    }

    #[test]
    fn a_commented_out_certificate_is_not_trusted() {
        let commented: String = TWO.lines().map(|line| format!("# {line}\n")).collect();
        assert_eq!(contents(format!("{ONE}{commented}").as_bytes()), [b"one"]);
    }

    #[test]
    fn every_unusable_block_is_reported() {
        for (second, expected) in [
            (TWO.replace("CERTIFICATE", "X509 CRL"), "X509 CRL block is ignored"),
            (TWO.replace("-----BEGIN", "--BEGIN"), "without a BEGIN line"),
            (TWO.replace("CERTIFICATE", "TRUSTED CERTIFICATE"), "openssl x509"),
            (TWO.replace("dv", "d!"), "certificate 2 is not valid PEM"),
            (TWO[..32].to_owned(), "block 2 has no END line"),
        ] {
            let report = certificates(format!("{ONE}{second}").as_bytes()).map_or_else(|e| e, |b| b.ignored.concat());
            assert!(report.contains(expected), "{second}: {report}");
        }
        assert!(certificates(b"\x30\x82\x01").unwrap_err().contains("DER"));
        let encrypted = ONE.replace("CERTIFICATE", "ENCRYPTED PRIVATE KEY");
        assert!(private_key(encrypted.as_bytes()).unwrap_err().contains("passphrase"));
    }

    #[test]
    fn a_truncated_or_corrupted_bundle_never_panics_or_loses_a_block_silently() {
        let good = format!("{ONE}{TWO}").into_bytes();
        for at in 0..good.len() {
            let _ = (certificates(&good[..at]), private_key(&good[..at]));
            for byte in 0..=u8::MAX {
                let mut changed = good.clone();
                changed[at] = byte;
                if let Ok(bundle) = certificates(&changed) {
                    assert!(bundle.certificates.len() + bundle.ignored.len() >= 2, "byte {at} set to {byte}");
                }
            }
        }
    }
}
