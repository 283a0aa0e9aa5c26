//! Turns an address into the settings of a connection.

use std::time::Duration;

use tonic::transport::Endpoint;

use crate::error::Error;

/// How many cancelled calls are tracked, so that their late responses are recognized.
const GIVEN_UP: usize = 1_024;

pub(super) fn bare(address: &str) -> &str {
    address.trim().trim_start_matches("http://").trim_end_matches('/')
}

pub(super) fn endpoint(address: &str, connect: Duration) -> Result<Endpoint, Error> {
    // Keepalive pings detect a peer that disappeared without closing the connection, so in-flight
    // calls fail instead of hanging.
    const PING: Duration = Duration::from_secs(5);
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
    let endpoint = endpoint.http2_keep_alive_interval(PING).keep_alive_timeout(PING);
    // A cancelled call can still get a late response. By default, the connection, which carries all renewals, closes
    // after a total of 1,024 such responses.
    Ok(endpoint.http2_max_concurrent_reset_streams(GIVEN_UP).http2_max_local_error_reset_streams(None::<usize>))
}
