//! Validates node names and addresses. An unusable address is rejected before the cluster records it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use gossip_core::coordination::Invalid;

/// Validates the `HOST:PORT` that other nodes will connect to.
///
/// # Errors
/// `field` is invalid. The message suggests a correction if there is an obvious one.
pub fn check_address(field: &str, address: &str) -> Result<(), Invalid> {
    problem(address).map_or(Ok(()), |problem| Err(Invalid::new(field, problem)))
}

/// Whether two addresses are equal after normalization: `[0:0::1]:7` is `[::1]:7`, and `N1:7` is `n1:7`.
pub fn same_address(one: &str, other: &str) -> bool {
    one == other || plain_form(one) == plain_form(other)
}

/// The spelling that all equal addresses share.
pub(crate) fn plain_form(address: &str) -> String {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return SocketAddr::new(address.ip().to_canonical(), address.port()).to_string();
    }
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    format!("{}:{}", host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(), port.trim_start_matches('0'))
}

/// Checks a node's name.
///
/// # Errors
/// `field` is invalid.
pub fn check_node_name(field: &str, name: &str) -> Result<(), Invalid> {
    gossip_common::names::check_node(name).map_err(|problem| Invalid::new(field, problem))
}

/// Parses the `ADDR:PORT` to listen on.
///
/// # Errors
/// The message shows the expected format.
pub(crate) fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    let port = text.rsplit_once(':').filter(|(host, _)| format!("{host}:0").parse::<SocketAddr>().is_ok());
    text.parse().map_err(|_| match (bare_ipv6(text), port) {
        (Some(right), _) => format!("an IPv6 address goes in brackets: {right}"),
        (None, Some((_, port))) => format!("{port:?} is not a port: it must be a number up to 65535"),
        (None, None) => {
            "it must be ADDR:PORT with an IP address of this machine, for example 0.0.0.0:7001 for all interfaces"
                .into()
        }
    })
}

/// Whether only this machine can connect to a listener on this address.
pub(crate) fn is_loopback(listen: SocketAddr) -> bool {
    listen.ip().to_canonical().is_loopback()
}

/// The address at which a local process reaches `listen`.
pub(crate) fn reachable(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listen.port())
}

/// Splits a comma-separated list.
pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Parses a comma-separated list of host names.
///
/// # Errors
/// `field` is invalid.
pub(crate) fn host_names(field: &str, text: &str) -> Result<Vec<String>, Invalid> {
    match items(text).find(|name| !is_name(name)) {
        Some(name) => Err(Invalid::new(field, format!("{name:?} must be a host name, without a port or a wildcard"))),
        None => Ok(items(text).map(str::to_owned).collect()),
    }
}

fn problem(address: &str) -> Option<String> {
    if let Some(right) = bare_ipv6(address) {
        return Some(format!("{address:?} must be HOST:PORT, and an IPv6 address goes in brackets: {right}"));
    }
    let port = |port: &str| port.bytes().all(|b| b.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port > 0);
    let Some((host, _)) = address.rsplit_once(':').filter(|(host, text)| !host.is_empty() && port(text)) else {
        return Some(format!("{address:?} must be HOST:PORT"));
    };
    let ip = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inside) => match inside.parse::<Ipv6Addr>() {
            Ok(ip) => Some(ip.to_canonical()),
            Err(_) => return Some(format!("{address:?} must be HOST:PORT, and {inside:?} is not an IPv6 address")),
        },
        None => host.parse::<Ipv4Addr>().ok().map(IpAddr::from),
    };
    match ip {
        Some(ip) => unreachable_ip(ip).map(|why| format!("{address} is {why}")),
        None if is_name(host) => None,
        None => Some(format!("{address:?} must be HOST:PORT, and {host:?} is neither an IP address nor a host name")),
    }
}

/// Suggests brackets for `::1:7001` and `::1`. The last group is treated as the port if the rest is a valid address.
fn bare_ipv6(text: &str) -> Option<String> {
    let with_port =
        text.rsplit_once(':').filter(|(host, port)| host.parse::<Ipv6Addr>().is_ok() && port.parse::<u16>().is_ok());
    match with_port {
        Some((host, port)) => Some(format!("[{host}]:{port}")),
        None => text.parse::<Ipv6Addr>().is_ok().then(|| format!("[{text}]:7001")),
    }
}

fn unreachable_ip(ip: IpAddr) -> Option<&'static str> {
    let link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    match ip {
        _ if ip.is_unspecified() => Some("an address to listen on; other nodes cannot connect to it"),
        _ if ip.is_multicast() || ip == IpAddr::V4(Ipv4Addr::BROADCAST) => Some("a multicast or broadcast address"),
        _ if link_local => Some("a link-local address, which needs an interface name"),
        _ => None,
    }
}

/// Whether resolvers accept this host name. A malformed IPv4 address does not count.
fn is_name(host: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len()) && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    let host = host.strip_suffix('.').unwrap_or(host);
    let last = host.rsplit('.').next().unwrap_or_default();
    host.len() <= 253 && host.split('.').all(label) && !last.bytes().all(|b| b.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_addresses_are_accepted() {
        for address in [
            "a:1",
            "n1.gossip.svc.cluster.local.:7001",
            "node_1:7001",
            "10.0.0.1:65535",
            "[::1]:7001",
            "[2001:db8::5]:1",
        ] {
            assert_eq!(problem(address), None);
        }
    }

    #[test]
    fn invalid_addresses_are_rejected_with_a_suggestion() {
        for (address, says) in [
            ("::1:7001", "in brackets: [::1]:7001"),
            ("2001:db8::5:7001", "in brackets: [2001:db8::5]:7001"),
            ("::1", "in brackets: [::1]:7001"),
            ("fe80::1%eth0:7001", "is neither"),
            ("[fe80::1%eth0]:7001", "not an IPv6 address"),
            ("[fe80::1]:7001", "link-local"),
            ("[::]:7001", "an address to listen on"),
            ("[::ffff:0.0.0.0]:7001", "an address to listen on"),
            ("0.0.0.0:7001", "an address to listen on"),
            ("255.255.255.255:7001", "multicast or broadcast"),
            ("224.0.0.1:7001", "multicast or broadcast"),
            ("300.1.1.1:7001", "is neither"),
            ("10.0.0:7001", "is neither"),
            ("7001:7001", "is neither"),
            ("http://a:7001", "is neither"),
            ("me@a:7001", "is neither"),
            ("a b:7001", "is neither"),
            ("a..b:7001", "is neither"),
            ("m\u{fc}ller:7001", "is neither"),
            ("a:+7001", "must be HOST:PORT"),
            ("a:0", "must be HOST:PORT"),
            ("a:65536", "must be HOST:PORT"),
            ("a", "must be HOST:PORT"),
            (":7001", "must be HOST:PORT"),
            ("", "must be HOST:PORT"),
        ] {
            let problem = problem(address).unwrap_or_else(|| panic!("{address} was taken"));
            assert!(problem.contains(says), "{address}: {problem}");
        }
    }

    #[test]
    fn equivalent_spellings_are_the_same_address() {
        for (one, other) in [
            ("[0:0:0:0:0:0:0:1]:7001", "[::1]:7001"),
            ("[2001:DB8::5]:1", "[2001:db8:0::5]:1"),
            ("[::ffff:10.0.0.1]:1", "10.0.0.1:1"),
            ("N1.example:1", "n1.example.:01"),
        ] {
            assert!(same_address(one, other), "{one} {other}");
        }
        for (one, other) in [("[::1]:7001", "[::1]:7002"), ("n1:1", "n1:10"), ("n1:1", "n1.example:1")] {
            assert!(!same_address(one, other), "{one} {other}");
        }
    }

    #[test]
    fn an_invalid_listen_address_is_rejected_with_the_expected_format() {
        assert_eq!(listen_address(" 0.0.0.0:7001\n"), Ok("0.0.0.0:7001".parse().unwrap()));
        assert!(listen_address("::1:7001").unwrap_err().contains("[::1]:7001"));
        assert!(listen_address(":7001").unwrap_err().contains("0.0.0.0:7001"));
        assert!(listen_address("127.0.0.1:99999").unwrap_err().contains("up to 65535"));
    }
}
