//! Client-side watch streams.

use crate::load::etcd::Connection;
use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

/// Timeout for creating all watchers of a stream.
const CREATE_TIMEOUT: Duration = Duration::from_secs(60);

/// A watch stream. Dropping it cancels its watchers.
pub(super) struct ClientWatchStream {
    pub(super) responses: Streaming<WatchResponse>,
    /// Keeps the request side open.
    _requests: mpsc::Sender<WatchRequest>,
}

impl ClientWatchStream {
    /// Opens a stream and waits until a watcher exists for each range. An empty range end selects a
    /// single key.
    pub(super) async fn open(
        connection: &Connection,
        ranges: Vec<(Bytes, Bytes)>,
    ) -> Result<ClientWatchStream> {
        let watcher =
            |(key, range_end)| WatchCreateRequest { key, range_end, ..Default::default() };
        ClientWatchStream::with_watchers(connection, ranges.into_iter().map(watcher).collect())
            .await
    }

    /// Opens a stream and waits until all `watchers` are created.
    pub(super) async fn with_watchers(
        connection: &Connection,
        watchers: Vec<WatchCreateRequest>,
    ) -> Result<ClientWatchStream> {
        let count = watchers.len();
        let (requests, receiver) = mpsc::channel(64);
        let create = requests.clone();
        tokio::task::spawn_local(async move {
            for watcher in watchers {
                let request =
                    WatchRequest { request_union: Some(RequestUnion::CreateRequest(watcher)) };
                if create.send(request).await.is_err() {
                    break;
                }
            }
        });
        let setup = async {
            let mut client = WatchClient::with_origin(connection.clone(), connection.origin())
                .max_decoding_message_size(usize::MAX);
            let mut responses = client
                .watch(ReceiverStream::new(receiver))
                .await
                .map_err(status_message)?
                .into_inner();
            let mut created = 0;
            while created < count {
                match responses.message().await.map_err(status_message)? {
                    Some(response) if response.canceled => {
                        bail!("failed to create a watcher: {}", response.cancel_reason);
                    }
                    Some(response) => created += usize::from(response.created),
                    None => bail!("the member closed the stream"),
                }
            }
            Ok(responses)
        };
        let setup = tokio::time::timeout(CREATE_TIMEOUT, setup).await;
        let responses = setup.map_err(|_| {
            anyhow!("failed to create {count} watchers within {} s", CREATE_TIMEOUT.as_secs())
        })?;
        Ok(ClientWatchStream {
            responses: responses.with_context(|| connection.address().to_string())?,
            _requests: requests,
        })
    }

    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, tonic::Status> {
        self.responses.message().await
    }
}

fn status_message(status: tonic::Status) -> anyhow::Error {
    anyhow!("{}", status.message())
}

/// Assigns the indexes `0..count` to `streams` round-robin.
pub(super) fn round_robin(count: u32, streams: u32) -> Vec<Vec<u32>> {
    (0..streams.min(count))
        .map(|stream| (stream..count).step_by(streams as usize).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_robin_assigns_each_watcher_once() {
        assert_eq!(round_robin(5, 2), [vec![0, 2, 4], vec![1, 3]]);
        assert_eq!(round_robin(2, 5), [[0], [1]]);
    }
}
