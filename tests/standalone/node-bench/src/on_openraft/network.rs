//! Length-prefixed postcard messages over TCP with `TCP_NODELAY`.
//!
//! Appends are pipelined on persistent connections, and messages that are ready together share one
//! write. A vote or a snapshot has its own connection.

use super::machine::Raft;
use super::types::{Snapshot, SnapshotMeta, Types, Vote};
use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{SinkExt, Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::{AnyError, BasicNode, RaftNetworkFactory, RaftNetworkV2};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::pin::pin;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};

/// Maximum number of messages in one write.
const BATCH_MAX: usize = 16;
/// Size of a connection's buffers.
const BUFFER_BYTES: usize = 256 << 10;

type RpcResult<T> = Result<T, RPCError<Types>>;

/// The first message of a connection.
#[derive(Serialize, Deserialize)]
enum Request {
    /// Append requests follow. Each gets one response.
    Appends,
    Vote(VoteRequest<Types>),
    Snapshot(Vote, SnapshotMeta, Bytes),
}

pub struct Network;

pub struct Peer {
    address: String,
    /// A connection for appends, with none in flight.
    idle: Option<(Reader, Writer)>,
}

/// A stream of appends. If it fails or is dropped, its connection closes.
struct Pipeline<'a, S> {
    peer: &'a mut Peer,
    batches: stream::Fuse<S>,
    reader: Reader,
    writer: Writer,
    in_flight: usize,
    was_rejected: bool,
}

struct Reader(FramedRead<OwnedReadHalf, LengthDelimitedCodec>);

struct Writer(FramedWrite<OwnedWriteHalf, LengthDelimitedCodec>);

pub async fn listen(listener: TcpListener, raft: Raft) {
    loop {
        let (socket, _) = listener.accept().await.expect("accept a peer");
        tokio::spawn(serve(socket, raft.clone()));
    }
}

async fn serve(socket: TcpStream, raft: Raft) -> Result<()> {
    let (mut reader, mut writer) = split(socket)?;
    match reader.receive().await? {
        Request::Vote(request) => writer.send(&[raft.vote(request).await?]).await,
        Request::Snapshot(vote, meta, snapshot) => {
            writer
                .send(&[raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?])
                .await
        }
        Request::Appends => {
            let requests = stream::unfold(reader, |mut reader| async {
                Some((reader.receive().await.ok()?, reader))
            });
            let mut batches = pin!(raft.stream_append(requests).ready_chunks(BATCH_MAX));
            while let Some(batch) = batches.next().await {
                let responses: Vec<StreamAppendResult<Types>> = batch
                    .into_iter()
                    .map(|result| Ok(result?.map_err(Into::into)))
                    .collect::<Result<_>>()?;
                writer.send(&responses).await?;
            }
            Ok(())
        }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer { address: node.addr.clone(), idle: None }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Bytes;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let (reader, writer) = match self.idle.take() {
                Some(connection) => connection,
                None => self.connect(Request::Appends).await.map_err(unreachable)?,
            };
            let batches = input.ready_chunks(BATCH_MAX).fuse();
            let pipeline =
                Pipeline { peer: self, batches, reader, writer, in_flight: 0, was_rejected: false };
            Ok(stream::try_unfold(pipeline, Pipeline::next_response).boxed())
        })
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let mut responses: Vec<_> =
            self.stream_append(stream::iter([request]), option).await?.collect().await;
        responses.remove(0)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        Ok(self.call(Request::Vote(request)).await.map_err(unreachable)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        Snapshot { meta, snapshot }: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            response = self.call(Request::Snapshot(vote, meta, snapshot)) => Ok(response.map_err(unreachable)?),
            closed = cancel => Err(closed.into()),
        }
    }
}

impl Peer {
    async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        let (mut reader, _writer) = self.connect(request).await?;
        reader.receive().await
    }

    async fn connect(&self, request: Request) -> Result<(Reader, Writer)> {
        let (reader, mut writer) = split(TcpStream::connect(&self.address).await?)?;
        writer.send(&[request]).await?;
        Ok((reader, writer))
    }
}

impl<S: Stream<Item = Vec<AppendEntriesRequest<Types>>> + Unpin> Pipeline<'_, S> {
    /// Sends requests until a response arrives.
    async fn next_response(mut self) -> RpcResult<Option<(AppendResult<Types>, Self)>> {
        // The follower closes the connection after a rejection.
        while !self.was_rejected {
            tokio::select! {
                Some(batch) = self.batches.next() => {
                    self.in_flight += batch.len();
                    self.writer.send(&batch).await.map_err(unreachable)?;
                }
                response = self.reader.receive::<StreamAppendResult<Types>>(), if self.in_flight > 0 => {
                    let response = response.map_err(unreachable)?;
                    self.in_flight -= 1;
                    self.was_rejected = response.is_err();
                    return Ok(Some((response.map_err(Into::into), self)));
                }
                else => {
                    self.peer.idle = Some((self.reader, self.writer));
                    break;
                }
            }
        }
        Ok(None)
    }
}

impl Reader {
    /// Cancel safe.
    async fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        Ok(postcard::from_bytes(&self.0.next().await.context("the connection was closed")??)?)
    }
}

impl Writer {
    async fn send(&mut self, messages: &[impl Serialize]) -> Result<()> {
        for message in messages {
            let size = postcard::experimental::serialized_size(message)?;
            self.0.feed(Bytes::from(postcard::to_io(message, Vec::with_capacity(size))?)).await?;
        }
        Ok(SinkExt::<Bytes>::flush(&mut self.0).await?)
    }
}

fn split(socket: TcpStream) -> Result<(Reader, Writer)> {
    socket.set_nodelay(true)?;
    let (input, output) = socket.into_split();
    let mut writer = FramedWrite::new(output, LengthDelimitedCodec::new());
    writer.set_backpressure_boundary(BUFFER_BYTES);
    Ok((
        Reader(FramedRead::with_capacity(input, LengthDelimitedCodec::new(), BUFFER_BYTES)),
        Writer(writer),
    ))
}

fn unreachable(error: anyhow::Error) -> Unreachable<Types> {
    Unreachable::new(&AnyError::error(error))
}
