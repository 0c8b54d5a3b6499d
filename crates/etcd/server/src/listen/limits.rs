//! Limits the memory that clients can pin. [`retry`] describes what happens at a limit.

pub(super) mod requests;
pub(super) mod responses;
pub(super) mod retry;
pub(super) mod streams;
pub(super) mod uploads;

use tonic::Status;

/// The error for a response that overflows gRPC's 32-bit length prefix.
pub(super) fn response_too_large() -> Status {
    Status::resource_exhausted("grpc: response exceeds 4 GiB; set a limit or use RangeStream")
}

/// Checks the size of a request message. The error matches Go's gRPC.
pub(super) fn check_message_size(bytes: usize, limit: usize) -> Result<(), Status> {
    if bytes > limit {
        return Err(Status::resource_exhausted(format!("grpc: received message larger than max ({bytes} vs. {limit})")));
    }
    Ok(())
}
