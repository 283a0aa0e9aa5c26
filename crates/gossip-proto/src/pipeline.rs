//! The limits and error encoding of `PipelineService`.

use std::time::Duration;

use tonic::Status;

use crate::v1::PipelineError;

/// The maximum size of one call, in bytes.
pub const LARGEST_CALL: usize = 4 << 10;

/// How long a node reads calls from one stream.
pub const LIFETIME: Duration = Duration::from_secs(10);

impl From<Status> for PipelineError {
    fn from(status: Status) -> Self {
        PipelineError { code: status.code().into(), message: status.message().into(), details: status.details().into() }
    }
}

impl From<PipelineError> for Status {
    fn from(error: PipelineError) -> Self {
        Status::with_details(error.code.into(), error.message, error.details.into())
    }
}
