//! The check of the `Host` header, for every page that is served without TLS.
//!
//! A web site can point its own DNS name at a private address, and then read a page there through a visitor's browser
//! (DNS rebinding). The browser still sends the site's name. With TLS, the certificate would not match that name.

use std::net::IpAddr;

use tonic::codegen::http::header::HOST;
use tonic::codegen::http::uri::Authority;
use tonic::codegen::http::{HeaderMap, Uri};

/// Whether a request names a host other than an IP address, `localhost` and `own_names`.
/// A request without a host is not foreign, because browsers always send one.
pub fn is_foreign(uri: &Uri, headers: &HeaderMap, own_names: &[String]) -> bool {
    let is_own = |authority: &Authority| {
        let host = authority.host();
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        is_address || is_same_name(host, "localhost") || own_names.iter().any(|name| is_same_name(host, name))
    };

    let has_own_uri = uri.authority().is_none_or(is_own);
    let mut values = headers.get_all(HOST).iter();
    let has_own_headers = values.all(|value| Authority::try_from(value.as_bytes()).is_ok_and(|host| is_own(&host)));
    !(has_own_uri && has_own_headers)
}

fn is_same_name(one: &str, other: &str) -> bool {
    one.trim_end_matches('.').eq_ignore_ascii_case(other.trim_end_matches('.'))
}
