//! A loopback S3 server that implements what a scan uses, and injects faults.

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Bound;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

/// The faults to inject. A value `n` affects every nth request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    /// Responds with `SlowDown`.
    pub(crate) throttled: Option<u64>,
    /// Closes the connection in the middle of a response.
    pub(crate) cut: Option<u64>,
    /// Rejects every request with this status, code, extra headers and extra XML.
    pub(crate) refused: Option<(u16, &'static str, &'static str, &'static str)>,
    /// A key that is listed, but missing when it is read.
    pub(crate) vanishes: Option<&'static str>,
    /// A key for which every read fails.
    pub(crate) broken: Option<&'static str>,
    /// A key whose content changes after each read.
    pub(crate) changes: Option<&'static str>,
    /// Lists `a/b` before `a.c`, in short pages of which every second one is empty.
    pub(crate) lists_by_folder: bool,
    /// The bucket `sec` rejects requests that are signed for another region.
    pub(crate) results_region: Option<&'static str>,
}

#[derive(Default)]
struct State {
    /// The objects, keyed by `bucket/key`.
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    faults: Mutex<Faults>,
    requests: AtomicU64,
}

/// A mock S3 server with the buckets `corpus` and `sec`.
pub(crate) struct Store {
    address: SocketAddr,
    state: Arc<State>,
}

impl Store {
    pub(crate) fn start(faults: Faults) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("a port");
        let state = Arc::new(State { faults: Mutex::new(faults), ..State::default() });
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let state = Arc::clone(&shared);
                // A client may disconnect in the middle of a response.
                std::thread::spawn(move || _ = serve(&stream.expect("a connection"), &state));
            }
        });
        Self { address, state }
    }

    pub(crate) fn put(&self, name: &str, content: impl Into<Vec<u8>>) {
        self.state.objects.lock().expect("a lock").insert(name.to_owned(), content.into());
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.state.objects.lock().expect("a lock").keys().cloned().collect()
    }

    pub(crate) fn set_faults(&self, faults: Faults) {
        *self.state.faults.lock().expect("a lock") = faults;
    }

    /// How many requests there were since the last call.
    pub(crate) fn requests(&self) -> u64 {
        self.state.requests.swap(0, Relaxed)
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Points a command at this store, and clears this machine's AWS and proxy settings.
    pub(crate) fn configure(&self, command: &mut Command) {
        for (name, _) in
            std::env::vars().filter(|(name, _)| name.starts_with("AWS_") || name.to_lowercase().ends_with("_proxy"))
        {
            command.env_remove(name);
        }
        command.env("AWS_CONFIG_FILE", "/dev/null").env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
        command.env("AWS_ENDPOINT_URL", self.endpoint());
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_EC2_METADATA_SERVICE_ENDPOINT", self.endpoint());
        command.env("AWS_ACCESS_KEY_ID", "somebody").env("AWS_SECRET_ACCESS_KEY", "something");
    }
}

pub(crate) struct Request {
    method: String,
    pub(crate) bucket: String,
    pub(crate) key: String,
    pub(crate) query: BTreeMap<String, String>,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8().expect("UTF-8").into_owned()
}

impl Request {
    pub(crate) fn read(stream: &mut impl BufRead) -> io::Result<Option<Self>> {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            if stream.read_line(&mut line)? == 0 {
                return Ok(None);
            }
            if line.trim().is_empty() {
                break;
            }
            lines.push(line.trim().to_owned());
        }
        let mut parts = lines[0].split(' ').map(str::to_owned);
        let method = parts.next().expect("a method");
        let target = parts.next().expect("a target");
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let (bucket, key) = path[1..].split_once('/').unwrap_or((&path[1..], ""));
        let pair = |pair: &str| pair.split_once('=').map(|(name, value)| (decode(name), decode(value)));
        let header = |line: &String| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let headers: BTreeMap<String, String> = lines[1..].iter().filter_map(header).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().expect("a number"))];
        stream.read_exact(&mut body)?;
        let query = query.split('&').filter_map(pair).collect();
        Ok(Some(Self { method, bucket: decode(bucket), key: decode(key), query, headers, body }))
    }
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Response {
    fn new(status: u16, headers: String, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers, body: body.into() }
    }

    fn error(status: u16, code: &str) -> Self {
        Self::new(status, String::new(), format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code></Error>"))
    }
}

fn serve(stream: &TcpStream, state: &State) -> io::Result<()> {
    // Otherwise Nagle's algorithm delays each body by 40 ms.
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    while let Some(request) = Request::read(&mut reader)? {
        let number = state.requests.fetch_add(1, Relaxed) + 1;
        let faults = state.faults.lock().expect("a lock").clone();
        let hits = |every: Option<u64>| every.is_some_and(|every| number.is_multiple_of(every));
        let response = if let Some((status, code, headers, more)) = faults.refused {
            Response::new(status, headers.into(), format!("<Error><Code>{code}</Code>{more}</Error>"))
        } else if hits(faults.throttled) {
            Response::error(503, "SlowDown")
        } else {
            state.respond(&request, &faults)
        };
        let length = response.body.len();
        let head = format!("HTTP/1.1 {} Word\r\n{}content-length: {length}\r\n\r\n", response.status, response.headers);
        let mut stream = stream;
        stream.write_all(head.as_bytes())?;
        if hits(faults.cut) && length > 1 {
            stream.write_all(&response.body[..length / 2])?;
            return stream.shutdown(std::net::Shutdown::Both);
        }
        stream.write_all(&response.body)?;
    }
    Ok(())
}

fn tag(content: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    format!("\"{:x}\"", hasher.finish())
}

impl State {
    fn respond(&self, request: &Request, faults: &Faults) -> Response {
        let Request { method, bucket, key, headers, .. } = request;
        if !headers.get("authorization").is_some_and(|value| value.starts_with("AWS4-HMAC-SHA256 Credential=somebody"))
        {
            return Response::error(403, "AccessDenied");
        }
        if headers.get("x-amz-security-token").is_some_and(|token| token == "expired") {
            return Response::error(400, "ExpiredToken");
        }
        if !["corpus", "sec"].contains(&bucket.as_str()) {
            return Response::error(404, "NoSuchBucket");
        }
        if let Some(region) = faults.results_region.filter(|_| bucket == "sec")
            && !headers["authorization"].contains(&format!("/{region}/s3/"))
        {
            return Response {
                headers: format!("x-amz-bucket-region: {region}\r\n"),
                ..Response::error(301, "PermanentRedirect")
            };
        }
        let mut objects = self.objects.lock().expect("a lock");
        let name = format!("{bucket}/{key}");
        let stored = objects.get(&name).map(|content| tag(content));
        let wrong = headers.get("if-match").is_some_and(|wanted| stored.as_ref() != Some(wanted))
            || (headers.contains_key("if-none-match") && stored.is_some());
        match method.as_str() {
            "GET" if key.is_empty() && faults.lists_by_folder => list_by_folder(&objects, bucket, &request.query),
            "GET" if key.is_empty() => list(&objects, bucket, &request.query),
            _ if wrong => Response::error(412, "PreconditionFailed"),
            "GET" if faults.vanishes == Some(key) => Response::error(404, "NoSuchKey"),
            "GET" if faults.broken == Some(key) => Response::error(500, "InternalError"),
            "GET" => {
                let Some(content) = objects.get(&name).cloned() else { return Response::error(404, "NoSuchKey") };
                if faults.changes == Some(key) {
                    objects.insert(name, content.iter().map(|byte| byte ^ 1).collect());
                }
                let range = headers.get("range").and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
                let (from, to) = range.map_or((0, usize::MAX), |(from, to)| {
                    (from.parse::<usize>().expect("a number"), to.parse::<usize>().expect("a number"))
                });
                let end = content.len().min(to.saturating_add(1));
                if from >= end {
                    return Response::error(416, "InvalidRange");
                }
                let head =
                    format!("etag: {}\r\ncontent-range: bytes {from}-{}/{}\r\n", tag(&content), end - 1, content.len());
                Response::new(206, head, &content[from..end])
            }
            "PUT" => {
                let head = format!("etag: {}\r\n", tag(&request.body));
                objects.insert(name, request.body.clone());
                Response::new(200, head, "")
            }
            "DELETE" => {
                objects.remove(&name);
                Response::new(204, String::new(), "")
            }
            _ => Response::error(405, "MethodNotAllowed"),
        }
    }
}

fn list(objects: &BTreeMap<String, Vec<u8>>, bucket: &str, query: &BTreeMap<String, String>) -> Response {
    let prefix = format!("{bucket}/{}", query.get("prefix").map_or("", String::as_str));
    let after = format!("{bucket}/{}", query.get("start-after").map_or("", String::as_str));
    let max_keys: usize = query["max-keys"].parse().expect("a number");
    assert!(max_keys <= 1_000 && query["list-type"] == "2");
    let start = if after > prefix { Bound::Excluded(after) } else { Bound::Included(prefix.clone()) };
    let mut found = objects.range((start, Bound::Unbounded)).take_while(|(name, _)| name.starts_with(&prefix));
    let mut xml = String::from(
        "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><EncodingType>url</EncodingType>",
    );
    for (name, content) in found.by_ref().take(max_keys) {
        // AWS encodes a space as a plus sign.
        let key = utf8_percent_encode(&name[bucket.len() + 1..], NON_ALPHANUMERIC).to_string().replace("%20", "+");
        let tag = tag(content).replace('"', "&quot;");
        let size = content.len();
        write!(xml, "<Contents><Key>{key}</Key><ETag>{tag}</ETag><Size>{size}</Size></Contents>").expect("memory");
    }
    write!(xml, "<IsTruncated>{}</IsTruncated></ListBucketResult>", found.next().is_some()).expect("memory");
    Response::new(200, String::new(), xml)
}

/// This listing can be continued only with its continuation tokens, which count pages.
fn list_by_folder(objects: &BTreeMap<String, Vec<u8>>, bucket: &str, query: &BTreeMap<String, String>) -> Response {
    let objects =
        objects.iter().filter_map(|(name, content)| Some((name.strip_prefix(bucket)?.strip_prefix('/')?, content)));
    let mut objects: Vec<_> = objects.filter(|(key, _)| key.starts_with(&query["prefix"])).collect();
    objects.sort_by_key(|(key, _)| key.split('/').collect::<Vec<_>>());
    let page: usize = query.get("continuation-token").map_or(0, |token| token.parse().expect("our token"));
    let mut xml = String::from("<ListBucketResult>");
    for (key, content) in objects.iter().skip(page / 2 * 3).take(page % 2 * 3) {
        write!(xml, "<Contents><Key>{key}</Key><Size>{}</Size></Contents>", content.len()).expect("memory");
    }
    let more = page.div_ceil(2) * 3 < objects.len();
    write!(xml, "<IsTruncated>{more}</IsTruncated><NextContinuationToken>{}</NextContinuationToken>", page + 1)
        .expect("memory");
    Response::new(200, String::new(), xml + "</ListBucketResult>")
}
