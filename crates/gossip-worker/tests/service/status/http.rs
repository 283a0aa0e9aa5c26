//! A minimal HTTP/1.1 client that can send any header and keep its connection open.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::certs::Certs;
use crate::kit::TEST_TIMEOUT;

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

pub(super) struct Connection(BufReader<Box<dyn Stream>>);

#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    /// The status line and the headers.
    pub(super) head: String,
    pub(super) body: String,
}

/// Sends one plaintext request.
pub(super) fn get(address: &str, path: &str) -> Response {
    Connection::plain(address).send("GET", path, &[&format!("Host: {address}")]).unwrap()
}

fn connect(address: &str) -> TcpStream {
    let tcp = TcpStream::connect(address).unwrap();
    tcp.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    tcp
}

impl Connection {
    pub(super) fn plain(address: &str) -> Self {
        Connection(BufReader::new(Box::new(connect(address))))
    }

    /// Trusts the CA of `trusted`, and presents the client certificate `own` (a folder and a name), if one is given.
    pub(super) fn tls(address: &str, trusted: &Certs, own: Option<(&Certs, &str)>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(trusted.file("ca.crt")).unwrap()).unwrap();
        #[allow(deprecated, reason = "the node uses ring too")]
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let mut config = match own {
            None => builder.with_no_client_auth(),
            Some((certs, name)) => {
                let cert = CertificateDer::from_pem_file(certs.file(&format!("{name}.crt"))).unwrap();
                let key = PrivateKeyDer::from_pem_file(certs.file(&format!("{name}.key"))).unwrap();
                builder.with_client_auth_cert(vec![cert], key).unwrap()
            }
        };
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let session = ClientConnection::new(Arc::new(config), gossip_tls::NODE.try_into().unwrap()).unwrap();
        Connection(BufReader::new(Box::new(StreamOwned::new(session, connect(address)))))
    }

    pub(super) fn send(&mut self, method: &str, path: &str, headers: &[&str]) -> io::Result<Response> {
        let headers: String = headers.iter().flat_map(|header| [*header, "\r\n"]).collect();
        self.0.get_mut().write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n").as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if self.0.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; length.parse().unwrap()];
        self.0.read_exact(&mut body)?;
        Ok(Response { status: head[9..12].parse().unwrap(), head, body: String::from_utf8(body).unwrap() })
    }
}
