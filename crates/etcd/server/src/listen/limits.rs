//! Limits the memory that clients can pin.

pub(super) mod requests;
pub(super) mod responses;
pub(super) mod streams;

use etcd_wire::error::{ClientError, KnownError};
use tonic::Status;

/// The error for an exhausted budget.
pub(super) fn too_many() -> Status {
    ClientError::from(KnownError::TooManyRequests).into()
}

/// gRPC has four bytes for a message's length.
pub(super) fn too_long() -> Status {
    Status::resource_exhausted("grpc: an answer has at most 4 GiB; ask with a limit, or use RangeStream")
}

/// Checks the size of a request message. The error is that of Go's gRPC.
pub(super) fn check_message_size(bytes: usize, limit: usize) -> Result<(), Status> {
    if bytes > limit {
        return Err(Status::resource_exhausted(format!("grpc: received message larger than max ({bytes} vs. {limit})")));
    }
    Ok(())
}
