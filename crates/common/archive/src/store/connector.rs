//! Connections to S3, direct or through a proxy, with the resolver, the TLS library and the trusted
//! CAs that the rest of Quorate uses. The S3 library's own connections would add rustls, and would
//! not count the bytes that they transfer.

use super::progress::ByteCount;
use super::proxy::{Proxies, is_https};
use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tower::{BoxError, Service};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of the unsent data in a socket. A full send buffer would hide the progress of a
/// slow upload.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

#[derive(Clone)]
pub(super) struct Connector {
    pub(super) tls: tls::Connector,
    pub(super) proxies: Arc<Proxies>,
}

pub(super) struct Stream {
    inner: tls::Stream,
    /// Whether the peer is a proxy that forwards plaintext requests, and so needs absolute URLs.
    is_forwarded: bool,
    transferred: ByteCount,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<TokioIo<Stream>, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().open(target))
    }
}

impl Connector {
    async fn open(self, target: Uri) -> Result<TokioIo<Stream>, BoxError> {
        let mut tcp = tls::TcpConnector::new(CONNECT_TIMEOUT);
        let proxy = self.proxies.select(&target)?;
        let is_forwarded = proxy.is_some() && !is_https(&target);
        let socket = match proxy {
            None => tcp.call(target.clone()).await?.into_inner(),
            Some(proxy) if is_forwarded => tcp.call(proxy.uri).await?.into_inner(),
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.uri, tcp);
                if let Some(authorization) = proxy.authorization {
                    tunnel = tunnel.with_auth(authorization);
                }
                tunnel.call(target.clone()).await?.into_inner()
            }
        };

        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);

        let host = target.host().unwrap_or_default();
        let inner = if is_https(&target) {
            self.tls.connect(socket, host).await?
        } else {
            tls::Stream::plain(socket)
        };
        Ok(TokioIo::new(Stream { inner, is_forwarded, transferred: ByteCount::default() }))
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded).extra(self.transferred.clone())
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let result = Pin::new(&mut self.inner).poll_read(cx, buffer);
        self.transferred.add(buffer.filled().len() - filled);
        result
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, bytes))?;
        self.transferred.add(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
