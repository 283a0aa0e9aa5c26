//! Turns an address into the settings of a connection.

use std::time::Duration;

use tonic::transport::Endpoint;

use crate::error::Error;
use crate::timer::Timer;

/// How many cancelled calls are tracked, so that their late responses are recognized.
const GIVEN_UP: usize = 1_024;

pub(crate) fn bare(address: &str) -> &str {
    address.trim().trim_start_matches("http://").trim_end_matches('/')
}

/// Checks a client's endpoints. Each is `host:port` or `http://host:port`, or a comma-separated list of these.
pub(crate) fn parse_endpoints(texts: &[String]) -> Result<Vec<String>, Error> {
    let addresses = texts.iter().flat_map(|several| several.split(',')).map(bare);
    let endpoints: Vec<String> = addresses.filter(|address| !address.is_empty()).map(str::to_string).collect();
    if endpoints.is_empty() {
        return Err(Error::own("INVALID_ARGUMENT", true, "endpoints: at least one is needed"));
    }
    for address in &endpoints {
        endpoint(address, Duration::ZERO)?;
    }
    Ok(endpoints)
}

pub(crate) fn endpoint(address: &str, connect: Duration) -> Result<Endpoint, Error> {
    let bad = |why: String| Error::own("INVALID_ARGUMENT", true, format!("endpoint `{address}`: {why}"));
    let in_brackets = address.starts_with('[');
    if !in_brackets && address.matches(':').count() > 1 {
        return Err(bad("expected host:port, with an IPv6 address in brackets, as in [::1]:7001".into()));
    }
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| bad(e.to_string()))?;
    if endpoint.uri().port_u16().is_none_or(|port| port == 0) || address.contains(['@', '=']) {
        return Err(bad("expected host:port".into()));
    }
    let endpoint = endpoint.connect_timeout(connect).tcp_nodelay(true);
    // Keepalive pings detect a peer that disappeared without closing the connection, so in-flight
    // calls fail instead of hanging.
    let endpoint =
        endpoint.http2_keep_alive_interval(Timer::Gone.duration()).keep_alive_timeout(Timer::Gone.duration());
    // A cancelled call can still get a late response. By default, the connection, which carries all renewals, closes
    // after a total of 1,024 such responses.
    Ok(endpoint.http2_max_concurrent_reset_streams(GIVEN_UP).http2_max_local_error_reset_streams(None::<usize>))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &[&str]) -> Result<Vec<String>, Error> {
        parse_endpoints(&Vec::from_iter(texts.iter().map(ToString::to_string)))
    }

    #[test]
    fn one_string_may_list_several_endpoints() {
        assert_eq!(parse(&["a:1, http://b:2/,", "[::1]:3"]).unwrap(), ["a:1", "b:2", "[::1]:3"]);
    }

    #[test]
    fn errors_name_the_invalid_endpoint() {
        for (endpoints, part) in [
            (&[][..], "at least one"),
            (&["a:1", "b"][..], "`b`"),
            (&["not a host:1"][..], "not a"),
            (&["::1:7001"][..], "[::1]:7001"),
            (&["n1=a:1"][..], "host:port"),
            (&["a:0"][..], "host:port"),
        ] {
            let error = parse(endpoints).unwrap_err();
            assert_eq!(error.reason, "INVALID_ARGUMENT");
            assert!(error.definite && error.message.contains(part), "{error}");
        }
    }
}
