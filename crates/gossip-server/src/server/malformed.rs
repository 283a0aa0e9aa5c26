//! tonic rejects undecodable requests with a plain message. This module adds error details, so that clients know that
//! the request had no effect and must not be retried.

use gossip_core::coordination::{Invalid, Rejection};
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::{Code, Status};

use super::error::rejected;

/// Adds details to tonic's decoding errors, and passes other responses through. Such an error is sent in the response
/// headers.
pub(super) fn explain(response: Response<Body>) -> Response<Body> {
    match Status::from_header_map(response.headers()).as_ref().and_then(decoding_error) {
        Some((operation, rejection)) => {
            let outcome = rejection.reason();
            metrics::counter!("gossip_operations_total", "operation" => operation, "outcome" => outcome).increment(1);
            rejected(rejection).into_http()
        }
        None => response,
    }
}

/// All of our own statuses have details, including internal errors after which a mutation may have been applied.
fn decoding_error(status: &Status) -> Option<(&'static str, Rejection)> {
    if !status.details().is_empty() {
        return None;
    }
    match status.code() {
        Code::OutOfRange => too_large(status.message()).map(|rejection| ("oversize", rejection)),
        Code::Internal => {
            let invalid = Invalid::new("request", format!("cannot be read: {}", status.message()));
            Some(("malformed", Rejection::InvalidArgument(invalid)))
        }
        _ => None,
    }
}

fn too_large(message: &str) -> Option<Rejection> {
    let mut numbers = message.split_whitespace().filter_map(|word| word.parse().ok());
    let actual = numbers.next()?;
    let max = numbers.next()?;
    Some(Rejection::LimitExceeded { field: "request".into(), max, actual })
}

#[cfg(test)]
mod tests {
    use gossip_proto::errors::ErrorDetail;

    use super::super::unexpected_response;
    use super::*;

    fn explained(status: Status) -> ErrorDetail {
        let response = explain(status.into_http());
        ErrorDetail::from_status(&Status::from_header_map(response.headers()).expect("no status"))
    }

    #[test]
    fn an_oversized_request_reports_its_size_and_the_limit() {
        let words = "Error, decoded message length too large: found 104857600 bytes, the limit is: 8388608 bytes";
        let detail = explained(Status::out_of_range(words));
        assert_eq!(detail.reason, "LIMIT_EXCEEDED");
        let Some(Rejection::LimitExceeded { field, max, actual }) = too_large(words) else { panic!("not explained") };
        assert_eq!((field.as_str(), max, actual), ("request", 8 << 20, 100 << 20));
    }

    #[test]
    fn an_undecodable_request_is_a_definite_invalid_argument() {
        let detail = explained(Status::internal("failed to decode Protobuf message: invalid wire type value: 7"));
        assert_eq!((detail.reason.as_str(), detail.definite), ("INVALID_ARGUMENT", true));
    }

    #[test]
    fn other_errors_pass_through() {
        assert!(decoding_error(&rejected(Rejection::CursorOutOfRange)).is_none());
        let detail = explained(unexpected_response(&"an answer to something else"));
        assert_eq!((detail.code, detail.definite), (Code::Internal, false), "it may have taken effect");
        assert!(decoding_error(&Status::unimplemented("")).is_none());
    }
}
