//! Clients that repeatedly list a range on a dedicated thread and discard the responses without
//! decoding them.

use super::{Connection, Target};
use anyhow::{Result, anyhow};
use bytes::Bytes;
use etcd_wire::grpc::outgoing;
use etcd_wire::pb::etcdserverpb::RangeRequest;
use http_body_util::{BodyExt, Full};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::Request;

/// Maximum flow-control window of the Go client.
const WINDOW: u32 = 16 << 20;

/// A handle to the running list clients.
pub(crate) struct BackgroundListLoad {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<u64>>,
}

impl BackgroundListLoad {
    /// Starts one client per member.
    pub(crate) fn start(members: Vec<Target>, range: RangeRequest) -> BackgroundListLoad {
        let stop = Arc::<AtomicBool>::default();
        let message = Bytes::from(outgoing(range).framed());
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let clients = members.iter().map(|member| list(member, &message, &stopped));
            runtime.block_on(futures_util::future::join_all(clients)).into_iter().sum()
        });
        BackgroundListLoad { stop, thread }
    }

    /// Stops the clients immediately and returns the number of bytes received.
    pub(crate) fn stop(self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("client thread panicked")
    }
}

async fn list(member: &Target, message: &Bytes, stopped: &AtomicBool) -> Result<u64> {
    let mut connection = Connection::connect(member, Some(WINDOW)).await?;
    let url = &member.endpoint.url;
    let failed = |error: &dyn std::fmt::Display| anyhow!("list request to {url} failed: {error}");
    let mut bytes = 0;
    loop {
        let request = Request::post(format!("{url}/etcdserverpb.KV/Range"))
            .header("content-type", "application/grpc");
        let request = request
            .header("te", "trailers")
            .body(Body::new(Full::new(message.clone())))
            .map_err(|error| failed(&error))?;
        poll_fn(|cx| connection.poll_ready(cx)).await.map_err(|error| failed(&error))?;
        let (mut head, mut body) =
            connection.call(request).await.map_err(|error| failed(&error))?.into_parts();
        while let Some(frame) = body.frame().await {
            match frame.map_err(|error| failed(&error))?.into_data() {
                Ok(data) => bytes += data.len() as u64,
                Err(frame) => head.headers = frame.into_trailers().unwrap_or_default(),
            }
            if stopped.load(Ordering::Relaxed) {
                return Ok(bytes);
            }
        }
        if let Some(status) = tonic::Status::from_header_map(&head.headers)
            .filter(|status| status.code() != tonic::Code::Ok)
        {
            return Err(failed(&status.message()));
        }
    }
}
