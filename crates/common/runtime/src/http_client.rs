//! HTTP GET requests for the status of members and pods. The caller sets the timeout.

use bytes::Bytes;
use futures_util::future::FutureExt;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{StatusCode, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::Connect;
use hyper_util::rt::{TokioExecutor, TokioIo};
use resolver::Resolver;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use tls::{Connector, Stream};
use tokio::net::TcpStream;

/// An error from a GET request.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub enum GetError {
    #[error("HTTP status {0}")]
    Status(StatusCode),
    /// The request got no complete response.
    #[error("{0}")]
    Failed(String),
}

/// Fetches `path` over a new connection to the first of `addresses` that accepts one. With `tls`,
/// the server's certificate must be valid for `host`.
pub async fn get_once(
    host: &str,
    addresses: Vec<SocketAddr>,
    tls: Option<Connector>,
    path: &str,
    bytes_max: usize,
) -> Result<Bytes, GetError> {
    let server_name = host.to_owned();
    let connector = tower::service_fn(move |_: Uri| {
        connect(server_name.clone(), addresses.clone(), tls.clone()).boxed()
    });
    let client = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    // The connector ignores the scheme.
    get(&client, &format!("http://{host}{path}"), bytes_max).await
}

/// Returns the body of a successful response.
pub(crate) async fn get<C>(
    client: &Client<C, Empty<Bytes>>,
    url: &str,
    bytes_max: usize,
) -> Result<Bytes, GetError>
where
    C: Connect + Clone + Send + Sync + 'static,
{
    let uri = url.parse::<Uri>().map_err(|error| root_cause(&error))?;
    let response = client.get(uri).await.map_err(|error| root_cause(&error))?;
    if !response.status().is_success() {
        return Err(GetError::Status(response.status()));
    }

    let body = Limited::new(response.into_body(), bytes_max)
        .collect()
        .await
        .map_err(|error| root_cause(&*error))?;
    Ok(body.to_bytes())
}

async fn connect(
    host: String,
    addresses: Vec<SocketAddr>,
    tls: Option<Connector>,
) -> io::Result<TokioIo<Stream>> {
    let ips: Vec<String> = addresses.iter().map(|address| address.ip().to_string()).collect();
    let targets: Vec<(&str, u16)> =
        ips.iter().zip(&addresses).map(|(ip, address)| (ip.as_str(), address.port())).collect();
    let socket = Resolver::system().connect_any(&targets, TcpStream::connect).await?;
    socket.set_nodelay(true)?;

    let stream = match tls {
        Some(tls) => tls.connect(socket, &host).await?,
        None => Stream::plain(socket),
    };
    Ok(TokioIo::new(stream))
}

/// The outer errors only say that a connection failed.
fn root_cause(error: &(dyn Error + 'static)) -> GetError {
    error.source().map_or_else(|| GetError::Failed(error.to_string()), root_cause)
}
