//! Client-side watch streams.

use crate::load::etcd::Connection;
use bytes::Bytes;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

/// Timeout for creating all watchers of a stream.
const PATIENCE: Duration = Duration::from_secs(60);

/// A watch stream. Dropping it cancels its watchers.
pub(super) struct ClientWatchStream {
    pub(super) responses: Streaming<WatchResponse>,
    /// Keeps the request side open.
    _requests: mpsc::Sender<WatchRequest>,
}

impl ClientWatchStream {
    /// Opens a stream and waits until a watcher exists for each range. An empty range end selects a single key.
    pub(super) async fn open(connection: &Connection, ranges: Vec<(Bytes, Bytes)>) -> Result<ClientWatchStream, String> {
        let watcher = |(key, range_end)| WatchCreateRequest { key, range_end, ..Default::default() };
        ClientWatchStream::of(connection, ranges.into_iter().map(watcher).collect()).await
    }

    /// Opens a stream and waits until all `watchers` are created.
    pub(super) async fn of(connection: &Connection, watchers: Vec<WatchCreateRequest>) -> Result<ClientWatchStream, String> {
        let count = watchers.len();
        let (requests, sent) = mpsc::channel(64);
        let create = requests.clone();
        tokio::task::spawn_local(async move {
            for watcher in watchers {
                let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(watcher)) };
                if create.send(request).await.is_err() {
                    break;
                }
            }
        });
        let made = async {
            let mut client =
                WatchClient::with_origin(connection.clone(), connection.origin()).max_decoding_message_size(usize::MAX);
            let mut responses = client.watch(ReceiverStream::new(sent)).await.map_err(told)?.into_inner();
            let mut created = 0;
            while created < count {
                match responses.message().await.map_err(told)? {
                    Some(response) if response.canceled => return Err(format!("failed to create a watcher: {}", response.cancel_reason)),
                    Some(response) => created += usize::from(response.created),
                    None => return Err("the member closed the stream".to_owned()),
                }
            }
            Ok(responses)
        };
        let made = tokio::time::timeout(PATIENCE, made).await;
        let responses = made.map_err(|_| format!("failed to create {count} watchers within {} s", PATIENCE.as_secs()))?;
        Ok(ClientWatchStream {
            responses: responses.map_err(|why| format!("{}: {why}", connection.address()))?,
            _requests: requests,
        })
    }

    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, tonic::Status> {
        self.responses.message().await
    }
}

fn told(status: tonic::Status) -> String {
    status.message().to_owned()
}

/// Assigns the indexes `0..count` to `streams` round-robin.
pub(super) fn dealt(count: u32, streams: u32) -> Vec<Vec<u32>> {
    (0..streams.min(count)).map(|stream| (stream..count).step_by(streams as usize).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_watcher_is_dealt_once() {
        assert_eq!(dealt(5, 2), [vec![0, 2, 4], vec![1, 3]]);
        assert_eq!(dealt(2, 5), [[0], [1]]);
    }
}
