//! A store on this machine that speaks as much of S3 as a scan uses, with the troubles that real ones have.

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

/// What goes wrong. Numbers are of requests: every so many.
#[derive(Clone, Debug, Default)]
pub(crate) struct Troubles {
    /// Asks for fewer questions.
    pub(crate) throttled: Option<u64>,
    /// Breaks off in the middle of an answer.
    pub(crate) cut: Option<u64>,
    /// Refuses everything: status, code, further headers, further elements.
    pub(crate) refused: Option<(u16, &'static str, &'static str, &'static str)>,
    /// Is listed, and gone when it is read.
    pub(crate) vanishes: Option<&'static str>,
    /// Cannot be had, though others can.
    pub(crate) broken: Option<&'static str>,
    /// Gets another content after its first part was read.
    pub(crate) changes: Option<&'static str>,
    /// Lists `a/b` before `a.c`, in short pages of which every second one is empty.
    pub(crate) lists_by_folder: bool,
    /// The bucket `sec` rejects requests that are signed for another region.
    pub(crate) results_region: Option<&'static str>,
}

#[derive(Default)]
struct State {
    /// By `bucket/key`.
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    troubles: Mutex<Troubles>,
    asked: AtomicU64,
}

/// Has the buckets `corpus` and `sec`.
pub(crate) struct Store {
    address: SocketAddr,
    state: Arc<State>,
}

impl Store {
    pub(crate) fn start(troubles: Troubles) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("a port");
        let state = Arc::new(State { troubles: Mutex::new(troubles), ..State::default() });
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let state = Arc::clone(&shared);
                // A client may leave in the middle of an answer.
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

    pub(crate) fn trouble(&self, troubles: Troubles) {
        *self.state.troubles.lock().expect("a lock") = troubles;
    }

    /// How many requests there were since the last call.
    pub(crate) fn asked(&self) -> u64 {
        self.state.asked.swap(0, Relaxed)
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Tells a command where the store is, and nothing of what this machine has for other ones.
    pub(crate) fn configure(&self, command: &mut Command) {
        for (name, _) in
            std::env::vars().filter(|(name, _)| name.starts_with("AWS_") || name.to_lowercase().ends_with("_proxy"))
        {
            command.env_remove(name);
        }
        command.env("AWS_CONFIG_FILE", "/dev/null").env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
        command.env("AWS_ENDPOINT_URL", self.endpoint());
        command.env("AWS_ACCESS_KEY_ID", "somebody").env("AWS_SECRET_ACCESS_KEY", "something");
    }
}

struct Request {
    method: String,
    bucket: String,
    key: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8().expect("UTF-8").into_owned()
}

impl Request {
    fn read(stream: &mut impl BufRead) -> io::Result<Option<Self>> {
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
        let mut words = lines[0].split(' ').map(str::to_owned);
        let (method, target) = (words.next().expect("a method"), words.next().expect("a target"));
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

struct Answer {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Answer {
    fn new(status: u16, headers: String, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers, body: body.into() }
    }

    fn error(status: u16, code: &str) -> Self {
        Self::new(status, String::new(), format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code></Error>"))
    }
}

fn serve(stream: &TcpStream, state: &State) -> io::Result<()> {
    // Else the second half of an answer waits 40 ms until the first has arrived.
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    while let Some(request) = Request::read(&mut reader)? {
        let number = state.asked.fetch_add(1, Relaxed) + 1;
        let troubles = state.troubles.lock().expect("a lock").clone();
        let hits = |every: Option<u64>| every.is_some_and(|every| number.is_multiple_of(every));
        let answer = if let Some((status, code, headers, more)) = troubles.refused {
            Answer::new(status, headers.into(), format!("<Error><Code>{code}</Code>{more}</Error>"))
        } else if hits(troubles.throttled) {
            Answer::error(503, "SlowDown")
        } else {
            state.answer(&request, &troubles)
        };
        let length = answer.body.len();
        let head = format!("HTTP/1.1 {} Word\r\n{}content-length: {length}\r\n\r\n", answer.status, answer.headers);
        let mut stream = stream;
        stream.write_all(head.as_bytes())?;
        if hits(troubles.cut) && length > 1 {
            stream.write_all(&answer.body[..length / 2])?;
            return stream.shutdown(std::net::Shutdown::Both);
        }
        stream.write_all(&answer.body)?;
    }
    Ok(())
}

fn tag(content: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    format!("\"{:x}\"", hasher.finish())
}

impl State {
    fn answer(&self, request: &Request, troubles: &Troubles) -> Answer {
        let Request { method, bucket, key, headers, .. } = request;
        if !headers.get("authorization").is_some_and(|value| value.starts_with("AWS4-HMAC-SHA256 Credential=somebody/"))
        {
            return Answer::error(403, "AccessDenied");
        }
        if !["corpus", "sec"].contains(&bucket.as_str()) {
            return Answer::error(404, "NoSuchBucket");
        }
        if let Some(region) = troubles.results_region.filter(|_| bucket == "sec")
            && !headers["authorization"].contains(&format!("/{region}/s3/"))
        {
            return Answer {
                headers: format!("x-amz-bucket-region: {region}\r\n"),
                ..Answer::error(301, "PermanentRedirect")
            };
        }
        let mut objects = self.objects.lock().expect("a lock");
        let name = format!("{bucket}/{key}");
        let there = objects.get(&name).map(|content| tag(content));
        let wrong = headers.get("if-match").is_some_and(|wanted| there.as_ref() != Some(wanted))
            || (headers.contains_key("if-none-match") && there.is_some());
        match method.as_str() {
            "GET" if key.is_empty() && troubles.lists_by_folder => list_by_folder(&objects, bucket, &request.query),
            "GET" if key.is_empty() => list(&objects, bucket, &request.query),
            _ if wrong => Answer::error(412, "PreconditionFailed"),
            "GET" if troubles.vanishes == Some(key) => Answer::error(404, "NoSuchKey"),
            "GET" if troubles.broken == Some(key) => Answer::error(500, "InternalError"),
            "GET" => {
                let Some(content) = objects.get(&name).cloned() else { return Answer::error(404, "NoSuchKey") };
                if troubles.changes == Some(key) {
                    objects.insert(name, content.iter().map(|byte| byte ^ 1).collect());
                }
                let range = headers.get("range").and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
                let (from, to) = range.map_or((0, usize::MAX), |(from, to)| {
                    (from.parse::<usize>().expect("a number"), to.parse::<usize>().expect("a number"))
                });
                let end = content.len().min(to.saturating_add(1));
                if from >= end {
                    return Answer::error(416, "InvalidRange");
                }
                let head =
                    format!("etag: {}\r\ncontent-range: bytes {from}-{}/{}\r\n", tag(&content), end - 1, content.len());
                Answer::new(206, head, &content[from..end])
            }
            "PUT" => {
                let head = format!("etag: {}\r\n", tag(&request.body));
                objects.insert(name, request.body.clone());
                Answer::new(200, head, "")
            }
            "DELETE" => {
                objects.remove(&name);
                Answer::new(204, String::new(), "")
            }
            _ => Answer::error(405, "MethodNotAllowed"),
        }
    }
}

fn list(objects: &BTreeMap<String, Vec<u8>>, bucket: &str, query: &BTreeMap<String, String>) -> Answer {
    let prefix = format!("{bucket}/{}", query.get("prefix").map_or("", String::as_str));
    let after = format!("{bucket}/{}", query.get("start-after").map_or("", String::as_str));
    let most: usize = query["max-keys"].parse().expect("a number");
    assert!(most <= 1_000 && query["list-type"] == "2");
    let start = if after > prefix { Bound::Excluded(after) } else { Bound::Included(prefix.clone()) };
    let mut found = objects.range((start, Bound::Unbounded)).take_while(|(name, _)| name.starts_with(&prefix));
    let mut xml = String::from(
        "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><EncodingType>url</EncodingType>",
    );
    for (name, content) in found.by_ref().take(most) {
        // As the store of AWS does it.
        let key = utf8_percent_encode(&name[bucket.len() + 1..], NON_ALPHANUMERIC).to_string().replace("%20", "+");
        let (tag, size) = (tag(content).replace('"', "&quot;"), content.len());
        write!(xml, "<Contents><Key>{key}</Key><ETag>{tag}</ETag><Size>{size}</Size></Contents>").expect("memory");
    }
    write!(xml, "<IsTruncated>{}</IsTruncated></ListBucketResult>", found.next().is_some()).expect("memory");
    Answer::new(200, String::new(), xml)
}

/// Can be continued only with its tokens, which count pages.
fn list_by_folder(objects: &BTreeMap<String, Vec<u8>>, bucket: &str, query: &BTreeMap<String, String>) -> Answer {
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
    Answer::new(200, String::new(), xml + "</ListBucketResult>")
}
