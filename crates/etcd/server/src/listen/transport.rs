//! The protocols of a client port.
//!
//! ```text
//!   connection (HTTP/1.1 or HTTP/2) ──▶ router ──▶ guards ─┬─ gRPC ──▶ grpc ─────┬─▶ services
//!                                                          ├─ /v3/… ─▶ gateway ──┘
//!                                                          └─ other ─▶ http: /health, /livez, /readyz, /version, /metrics, /quorate/
//! ```

mod access;
mod chunk_aligned_writer;
pub(super) mod connection;
mod connections;
mod deadline;
mod gateway;
mod grpc;
mod guards;
mod health;
mod http;
mod metered_reader;
mod page;
mod router;
mod startup;
mod top;

use super::limits::retry::overloaded;
use http_body_util::BodyExt;
use http2::BodyError;
use hyper::Request;
use hyper::body::Incoming;
use tonic::Status;
use tonic::body::Body;

/// The services that a client port offers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClientPortApis {
    All,
    GrpcOnly,
    HttpOnly,
    /// `/metrics` and the health checks.
    MetricsOnly,
}

/// Converts hyper's HTTP/1.1 request body to the common body type.
fn boxed(request: Request<Incoming>) -> Request<Body> {
    request.map(|body| Body::new(body.map_err(|error| Status::cancelled(error.to_string()))))
}

/// Converts the error of an HTTP/2 request body.
fn body_error_status(error: BodyError) -> Status {
    match error {
        BodyError::Cancelled => Status::cancelled(error.to_string()),
        BodyError::MemoryLimit => overloaded(),
    }
}
