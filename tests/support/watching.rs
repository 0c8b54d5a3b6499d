//! A gRPC watch client.

use super::Member;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

pub struct WatchStream {
    sender: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl WatchStream {
    /// Opens a stream with an initial watcher. Go etcd does not even send response headers until it
    /// receives a request.
    pub async fn open(
        channel: Channel,
        requires_leader: bool,
        first: (&str, &str, i64),
    ) -> Result<WatchStream, Status> {
        let (sender, requests) = mpsc::unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(requests));
        if requires_leader {
            request
                .metadata_mut()
                .insert("hasleader", "true".parse().expect("valid metadata value"));
        }
        sender.send(create(first)).expect("stream is open");
        let responses = WatchClient::new(channel)
            .max_decoding_message_size(usize::MAX)
            .watch(request)
            .await?
            .into_inner();
        let mut stream = WatchStream { sender, responses };
        let created = stream.next().await?;
        assert!(created.created, "{created:?}");
        Ok(stream)
    }

    pub fn send(&self, union: RequestUnion) {
        self.sender.send(WatchRequest { request_union: Some(union) }).expect("stream is open");
    }

    pub fn create(&self, watcher: (&str, &str, i64)) {
        self.sender.send(create(watcher)).expect("stream is open");
    }

    pub async fn next(&mut self) -> Result<WatchResponse, Status> {
        let message = tokio::time::timeout(Duration::from_secs(60), self.responses.message())
            .await
            .expect("response within 60 s");
        message.map(|response| response.expect("stream ends only with an error status"))
    }
}

fn create((key, range_end, start_revision): (&str, &str, i64)) -> WatchRequest {
    let key = key.to_owned().into();
    let range_end = range_end.to_owned().into();
    let request =
        WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) }
}

pub async fn connect(member: &Member) -> Channel {
    Endpoint::from_shared(member.client.clone())
        .expect("valid URL")
        .connect()
        .await
        .expect("connect to member")
}

pub async fn put(kv: &mut KvClient<Channel>, key: &str, value: Vec<u8>) -> Result<i64, Status> {
    let request =
        PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() };
    Ok(kv.put(request).await?.into_inner().header.expect("response header").revision)
}
