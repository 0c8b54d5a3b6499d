//! Makes the same call over each transport of a client port.

use bytes::Bytes;
use etcd_wire::transcode::{MethodDescriptor, from_json};
use flate2::{Compression, write::GzEncoder};
use futures_util::{SinkExt, StreamExt};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::header::{HeaderMap, HeaderName};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::io::Write;
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};
use tonic::{Code, Status};

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Transport {
    Grpc,
    GrpcGzip,
    JsonHttp1,
    JsonHttp2,
    WebSocket,
    GrpcHttp1,
}

/// The transports on which RPCs are served.
pub(crate) const TRANSPORTS: [Transport; 5] = [
    Transport::Grpc,
    Transport::GrpcGzip,
    Transport::JsonHttp1,
    Transport::JsonHttp2,
    Transport::WebSocket,
];

/// The gRPC method and the gateway path of an RPC.
pub(crate) type Rpc = (&'static str, &'static str);
pub(crate) const PUT: Rpc = ("etcdserverpb.KV/Put", "v3/kv/put");
pub(crate) const TXN: Rpc = ("etcdserverpb.KV/Txn", "v3/kv/txn");
pub(crate) const WATCH: Rpc = ("etcdserverpb.Watch/Watch", "v3/watch");
pub(crate) const LOCK: Rpc = ("v3lockpb.Lock/Lock", "v3/lock/lock");

/// The headers that identify etcd's Go client, and the message after which it repeats any call.
pub(crate) const CLIENTV3: [(&str, &str); 2] =
    [("client-api-version", "3.5"), ("user-agent", "grpc-go/1.59.0")];
pub(crate) const CLIENTV3_RETRY_MESSAGE: &str = "there is no connection available";

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Outcome {
    Served,
    Failed(Code),
    /// An HTTP status without a gRPC status.
    Http(u16),
    /// The stream was reset or the connection closed.
    Reset,
}

impl Transport {
    pub(crate) fn is_grpc(self) -> bool {
        matches!(self, Transport::Grpc | Transport::GrpcGzip | Transport::GrpcHttp1)
    }

    pub(crate) fn is_http2(self) -> bool {
        matches!(self, Transport::Grpc | Transport::GrpcGzip | Transport::JsonHttp2)
    }

    /// The outcome of a call, up to its first response message.
    pub(crate) async fn call(
        self,
        address: &str,
        rpc: Rpc,
        json: &str,
        headers: &[(&str, &str)],
    ) -> Outcome {
        let Ok(mut response) = self.send(address, self.request(rpc, json, headers)).await else {
            return Outcome::Reset;
        };
        let status = response.status().as_u16();
        if status == 101 {
            let upgraded = TokioIo::new(hyper::upgrade::on(response).await.unwrap());
            let mut socket = WebSocketStream::from_raw_socket(upgraded, Role::Client, None).await;
            let _ = socket.send(Message::Ping(Bytes::new())).await;
            let _ = socket.send(Message::text(json)).await;
            while let Some(Ok(message)) = socket.next().await {
                if message.is_text() {
                    return json_error(&message.into_data()).unwrap_or(Outcome::Served);
                }
            }
            return Outcome::Reset;
        }
        if status != 200 {
            let body = response.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            return json_error(&body).unwrap_or(Outcome::Http(status));
        }
        if let Some(error) = grpc_error(response.headers()) {
            return error;
        }
        let Some(Ok(frame)) = response.frame().await else { return Outcome::Reset };
        frame.trailers_ref().and_then(grpc_error).unwrap_or(Outcome::Served)
    }

    pub(crate) fn request(
        self,
        (method, path): Rpc,
        json: &str,
        headers: &[(&str, &str)],
    ) -> Request<Full<Bytes>> {
        let host =
            headers.iter().find(|(name, _)| *name == "host").map_or("localhost", |(_, host)| host);
        let path = if self.is_grpc() { method } else { path };
        let mut request = Request::post(if self.is_http2() {
            format!("http://{host}/{path}")
        } else {
            format!("/{path}")
        });
        let mut body = json.as_bytes().to_vec();
        if self.is_grpc() {
            request = request.header("content-type", "application/grpc");
            body = from_json(MethodDescriptor::by_path(method).unwrap().input, &body).unwrap();
            if self == Transport::GrpcGzip {
                request = request.header("grpc-encoding", "gzip");
                let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
                gzip.write_all(&body).unwrap();
                body = gzip.finish().unwrap();
            }
            body = [
                &[u8::from(self == Transport::GrpcGzip)],
                &(body.len() as u32).to_be_bytes()[..],
                &body,
            ]
            .concat();
        } else if self == Transport::WebSocket {
            request = request
                .method("GET")
                .header("connection", "upgrade")
                .header("upgrade", "websocket");
            request =
                request.header("sec-websocket-version", "13").header("sec-websocket-key", "a2V5");
            body.clear();
        }
        let mut request = request
            .header("host", host)
            .header("content-length", body.len())
            .body(body.into())
            .unwrap();
        for (name, value) in headers {
            request
                .headers_mut()
                .insert(HeaderName::try_from(*name).unwrap(), value.parse().unwrap());
        }
        request
    }

    /// Sends a request on a new connection.
    pub(crate) async fn send(
        self,
        address: &str,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Incoming>> {
        let socket = TcpStream::connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        if self.is_http2() {
            let (mut sender, connection) =
                http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await?;
            tokio::spawn(connection);
            sender.send_request(request).await
        } else {
            let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
            tokio::spawn(connection.with_upgrades());
            sender.send_request(request).await
        }
    }
}

fn grpc_error(headers: &HeaderMap) -> Option<Outcome> {
    Status::from_header_map(headers).map(|status| Outcome::Failed(status.code()))
}

fn json_error(body: &[u8]) -> Option<Outcome> {
    let error: serde_json::Value = serde_json::from_slice(body).ok()?;
    Some(Outcome::Failed(Code::from_i32(error["code"].as_i64()? as i32)))
}
