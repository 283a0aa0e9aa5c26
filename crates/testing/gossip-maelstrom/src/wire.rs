//! Maelstrom's envelopes, replies and error codes, as specified in its `doc/protocol.md`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The body of a message.
pub type Body = Map<String, Value>;

/// One line on stdin or stdout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Envelope {
    /// The node or client that sent it.
    pub src: String,
    /// The recipient node or client.
    pub dest: String,
    pub body: Body,
}

/// The Maelstrom error codes that this node uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// Indefinite: a forwarded command got no response in 5 s, or no leader recorded a committed offset.
    Timeout = 0,
    /// Definite: the request type is unknown.
    NotSupported = 10,
    /// Definite: there is no leader, or the node is not yet initialised.
    TemporarilyUnavailable = 11,
    /// Definite: a field is missing or has the wrong type.
    MalformedRequest = 12,
    /// Indefinite: the leader changed while the command was in the log.
    Crash = 13,
    /// Definite: a counter would overflow 64 bits, or a value exceeds gossip's size limits.
    Abort = 14,
    /// Definite: the key was never written.
    KeyDoesNotExist = 20,
    /// Definite: the compared value differs.
    PreconditionFailed = 22,
}

/// An error reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorReply {
    pub code: Code,
    /// A human-readable message.
    pub text: String,
}

impl ErrorReply {
    pub(super) fn new(code: Code, text: impl Into<String>) -> Self {
        ErrorReply { code, text: text.into() }
    }

    pub(super) fn malformed(field: &str, problem: &str) -> Self {
        ErrorReply::new(Code::MalformedRequest, format!("{field}: {problem}"))
    }

    fn body(&self) -> Body {
        body(json!({ "type": "error", "code": self.code as u32, "text": self.text }))
    }
}

/// The client and message id that a reply is addressed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub(super) name: String,
    pub(super) msg_id: u64,
}

impl Caller {
    /// Builds the reply from node `me`.
    pub(super) fn answer(&self, me: &str, result: Result<Body, ErrorReply>) -> Envelope {
        let mut body = result.unwrap_or_else(|error| error.body());
        body.insert("in_reply_to".into(), self.msg_id.into());
        Envelope { src: me.into(), dest: self.name.clone(), body }
    }
}

/// Unwraps a `json!` object literal.
pub(super) fn body(value: Value) -> Body {
    match value {
        Value::Object(map) => map,
        other => unreachable!("not an object: {other}"),
    }
}

pub(super) fn field<'a>(body: &'a Body, name: &str) -> Result<&'a Value, ErrorReply> {
    body.get(name).ok_or_else(|| ErrorReply::malformed(name, "is missing"))
}

pub(super) fn text<'a>(body: &'a Body, name: &str) -> Result<&'a str, ErrorReply> {
    field(body, name)?.as_str().ok_or_else(|| ErrorReply::malformed(name, "is not a string"))
}

pub(super) fn list<'a>(body: &'a Body, name: &str) -> Result<&'a [Value], ErrorReply> {
    field(body, name)?.as_array().map(Vec::as_slice).ok_or_else(|| ErrorReply::malformed(name, "is not an array"))
}

pub(super) fn object<'a>(body: &'a Body, name: &str) -> Result<&'a Body, ErrorReply> {
    field(body, name)?.as_object().ok_or_else(|| ErrorReply::malformed(name, "is not an object"))
}

/// A JSON value's text, which is the same for equal values. State machines store keys and values in this form.
pub(super) fn canonical(value: &Value) -> String {
    value.to_string()
}

/// The JSON value of a [`canonical`] text.
pub(super) fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or(Value::Null)
}
