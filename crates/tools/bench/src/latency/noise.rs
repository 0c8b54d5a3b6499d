//! The clients of the fairness benchmark: one that sends a request at a time, and the ways in which
//! another misbehaves.

use super::VALUE;
use super::sampler::{SampleError, timed};
use crate::load::etcd::{self, RequestWorkload, Target, keys};
use crate::load::zookeeper::{self, ClientWorkload};
use anyhow::anyhow;
use bytes::Bytes;
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest};
use http_body::Frame;
use http_body_util::StreamBody;
use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tonic::codegen::{Service, http};
use znodes::{QueryOp, WriteOp};
use zookeeper_client::ZkTlsArgs;

const KEY_BYTES: u16 = 24;
const LARGE_BYTES: usize = 1_000_000;
const SMALL_IN_FLIGHT: u32 = 2000;
const LARGE_IN_FLIGHT: u32 = 64;
/// A slow upload sends this many bytes per [`UPLOAD_INTERVAL`].
const UPLOAD_BYTES: usize = 100;
const UPLOAD_INTERVAL: Duration = Duration::from_millis(10);
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);

/// The behavior of the misbehaving client, in the order of measurement. Large writes leave work
/// behind, so they are last.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum, Debug)]
pub(crate) enum Noise {
    /// Sends 1 MB at 10 kB/s
    SlowUpload,
    /// Requests 64 values of 1 MB, and stops reading
    Frozen,
    /// Keeps 2,000 reads of 256 bytes in flight
    SmallReads,
    /// Keeps 64 reads of 1 MB in flight
    LargeReads,
    /// Keeps 2,000 writes of 256 bytes in flight
    SmallWrites,
    /// Keeps 64 writes of 1 MB in flight
    LargeWrites,
}

#[derive(Clone)]
pub(super) enum Server {
    Etcd(Endpoint),
    ZooKeeper(String, ZkTlsArgs),
}

/// A connection with its own key or node.
pub(super) enum Client {
    Etcd(etcd::Connection, Bytes),
    ZooKeeper(Box<zookeeper_client::Connection>, String),
}

impl Client {
    /// The misbehaving client has `number` 0: [`RequestWorkload`] uses that key.
    pub(super) async fn open(server: &Server, number: u64) -> Result<Client, SampleError> {
        match server {
            Server::Etcd(endpoint) => {
                let connection = etcd::Connection::open(&Target::anonymous(endpoint))
                    .await
                    .map_err(SampleError::Setup)?;
                Ok(Client::Etcd(connection, keys::key(number, KEY_BYTES)))
            }
            Server::ZooKeeper(address, tls) => {
                let mut connection = zookeeper_client::Connection::handshake(
                    address,
                    tls,
                    &Default::default(),
                    SESSION_TIMEOUT,
                    0,
                )
                .await?;
                let node = format!("/client-{:x}", connection.session().id);
                connection.write(zookeeper::create(node.clone(), &Bytes::new())).await?;
                Ok(Client::ZooKeeper(Box::new(connection), node))
            }
        }
    }

    pub(super) async fn write(&mut self, value: Bytes) -> Result<Duration, SampleError> {
        match self {
            Client::Etcd(connection, key) => {
                timed(keys::client(connection).put(PutRequest {
                    key: key.clone(),
                    value,
                    ..Default::default()
                }))
                .await
            }
            Client::ZooKeeper(connection, node) => {
                timed(connection.write(WriteOp::SetData {
                    path: node.clone(),
                    data: Some(value),
                    version: -1,
                }))
                .await
            }
        }
    }

    pub(super) async fn read(&mut self) -> Result<Duration, SampleError> {
        match self {
            Client::Etcd(connection, key) => {
                timed(
                    keys::client(connection)
                        .range(RangeRequest { key: key.clone(), ..Default::default() }),
                )
                .await
            }
            Client::ZooKeeper(connection, node) => {
                timed(connection.read(QueryOp::GetData { path: node.clone() }, false)).await
            }
        }
    }

    /// Returns only if the server ends the misbehavior.
    pub(super) async fn misbehave(self, noise: Noise) -> Result<(), SampleError> {
        if noise == Noise::SlowUpload {
            return self.upload_slowly().await;
        }

        let value = noise.value();
        let is_write = matches!(noise, Noise::SmallWrites | Noise::LargeWrites);
        let clients = if value.len() == LARGE_BYTES { LARGE_IN_FLIGHT } else { SMALL_IN_FLIGHT };
        let result = match self {
            Client::Etcd(connection, _) => {
                let kind = if is_write { etcd::Kind::Put } else { etcd::Kind::Range };
                let workload = RequestWorkload {
                    kind,
                    clients,
                    total: u64::MAX,
                    keys: 1,
                    key_size: KEY_BYTES,
                    value,
                    random_values: false,
                };
                workload.run(&[connection], Rc::new(drop)).await.map(drop)
            }
            Client::ZooKeeper(mut connection, node) => {
                let kind = if is_write { zookeeper::Kind::Set } else { zookeeper::Kind::Get };
                let workload = ClientWorkload {
                    kind,
                    node,
                    count: u64::MAX,
                    window: clients as usize,
                    value,
                    seed: None,
                };
                workload.run(connection.raw(), &RefCell::default(), Rc::new(drop)).await
            }
        };
        result.map_err(SampleError::Setup)
    }

    async fn upload_slowly(self) -> Result<(), SampleError> {
        let length = (LARGE_BYTES as u32).to_be_bytes();
        match self {
            Client::Etcd(mut connection, _) => {
                // A gRPC message begins with a flag for compression, and its length.
                let chunks = futures_util::stream::unfold(
                    Bytes::from([&[0], &length[..]].concat()),
                    async |chunk| {
                        tokio::time::sleep(UPLOAD_INTERVAL).await;
                        Some((
                            Ok::<_, Infallible>(Frame::data(chunk)),
                            Bytes::from_static(&[0; UPLOAD_BYTES]),
                        ))
                    },
                );
                let request =
                    http::Request::post(format!("{}etcdserverpb.KV/Put", connection.origin()))
                        .header("content-type", "application/grpc")
                        .body(tonic::body::Body::new(StreamBody::new(chunks)));
                let response = connection.call(request.expect("the request is valid")).await;
                response.map(drop).map_err(|error| SampleError::Setup(anyhow!("{error}")))
            }
            Client::ZooKeeper(mut connection, _) => {
                connection.send(&length).await?;
                loop {
                    tokio::time::sleep(UPLOAD_INTERVAL).await;
                    connection.send(&[0; UPLOAD_BYTES]).await?;
                }
            }
        }
    }
}

impl Noise {
    /// The value that the client reads or writes.
    pub(super) fn value(self) -> Bytes {
        match self {
            Noise::SlowUpload | Noise::SmallReads | Noise::SmallWrites => VALUE.into(),
            Noise::Frozen | Noise::LargeReads | Noise::LargeWrites => {
                vec![b'x'; LARGE_BYTES].into()
            }
        }
    }
}
