//! Streams of watchers.

use crate::load::etcd::Connection;
use bytes::Bytes;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

/// How long a member may take to make a stream's watchers.
const PATIENCE: Duration = Duration::from_secs(60);

/// A watch stream. Its watchers end with it.
pub(super) struct ClientWatchStream {
    pub(super) responses: Streaming<WatchResponse>,
    /// The request's side, which has to stay open.
    _requests: mpsc::Sender<WatchRequest>,
}

impl ClientWatchStream {
    /// With a watcher of each of these ranges (a range without an end is one key), all of them made.
    pub(super) async fn open(connection: &Connection, ranges: Vec<(Bytes, Bytes)>) -> Result<ClientWatchStream, String> {
        let watcher = |(key, range_end)| WatchCreateRequest { key, range_end, ..Default::default() };
        ClientWatchStream::of(connection, ranges.into_iter().map(watcher).collect()).await
    }

    /// With these watchers, all of them made.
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
                    Some(response) if response.canceled => return Err(format!("no watcher: {}", response.cancel_reason)),
                    Some(response) => created += usize::from(response.created),
                    None => return Err("the member ended the stream".to_owned()),
                }
            }
            Ok(responses)
        };
        let made = tokio::time::timeout(PATIENCE, made).await;
        let responses = made.map_err(|_| format!("{count} watchers were not made within {} s", PATIENCE.as_secs()))?;
        Ok(ClientWatchStream {
            responses: responses.map_err(|why| format!("{}: {why}", connection.address()))?,
            _requests: requests,
        })
    }

    /// The next response.
    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, tonic::Status> {
        self.responses.message().await
    }
}

fn told(status: tonic::Status) -> String {
    status.message().to_owned()
}

/// Deals `count` things to `streams` in turn: how many each gets.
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
