//! Connects to URLs, and listens on them.

use crate::error::StartError;
use etcd_wire::url::{Address, Url};
use resolver::{Resolver, local_addresses};
use runtime::{peer_socket, withdrawal};
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use std::fs::{remove_file, symlink_metadata};
use std::io::{ErrorKind, Result};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::{connect_unix, from_unix};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

/// Maximum length of the accept queue.
const BACKLOG: u32 = 4096;
/// Interval between TCP keepalive probes, as in Go.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The remote address reported for Unix socket clients.
const UNIX_CLIENT_ADDRESS: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);

/// A listening socket.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix(UnixSocketListener),
}

/// A Unix socket. Its file is removed when it is dropped.
#[derive(Debug)]
pub(crate) struct UnixSocketListener {
    listener: UnixListener,
    path: PathBuf,
}

impl Drop for UnixSocketListener {
    fn drop(&mut self) {
        let _ = remove_file(&self.path);
    }
}

impl Listener {
    /// The bound address; `None` for a Unix socket. A wildcard is `0.0.0.0`, to which a client can
    /// connect without IPv6.
    pub(crate) fn local_address(&self) -> Option<SocketAddr> {
        match self {
            Listener::Tcp(listener) => {
                listener.local_addr().ok().map(|address| match address.ip().is_unspecified() {
                    true => (Ipv4Addr::UNSPECIFIED, address.port()).into(),
                    false => address,
                })
            }
            Listener::Unix(_) => None,
        }
    }

    /// Refuses connections until `resumed` completes.
    pub(crate) async fn pause(
        self,
        reuse_port: bool,
        resumed: impl Future<Output = ()>,
    ) -> Listener {
        match self {
            Listener::Tcp(listener) => {
                let address = listener.local_addr().expect("a listener is bound");
                drop(listener);
                let reservation = withdrawal::reserve_port(address, reuse_port);
                resumed.await;
                drop(reservation);
                Listener::Tcp(
                    withdrawal::reopen(|| std::future::ready(bind(address, reuse_port))).await,
                )
            }
            Listener::Unix(listener) => {
                let path = listener.path.clone();
                drop(listener);
                resumed.await;
                Listener::Unix(withdrawal::reopen(|| bind_unix(&path)).await)
            }
        }
    }

    /// Accepts a connection and returns it with its remote address.
    pub(crate) async fn accept(&self) -> Result<(TcpStream, SocketAddr)> {
        match self {
            Listener::Tcp(listener) => {
                let (socket, from) = listener.accept().await?;
                // Fails if the client has already disconnected, which later I/O detects.
                let _ = configure(&socket);
                Ok((socket, cli::socket::canonical(from)))
            }
            Listener::Unix(file) => {
                let (socket, _) = file.listener.accept().await?;
                Ok((from_unix(socket)?, UNIX_CLIENT_ADDRESS.into()))
            }
        }
    }
}

/// Connects to the first of the URL's addresses that accepts. The caller applies a timeout.
pub(crate) async fn connect(url: &Url) -> Result<TcpStream> {
    match url.address() {
        Address::Tcp { host, port } => {
            Resolver::system().connect_any(&[(host, *port)], peer_socket::connect).await
        }
        // A missing socket file means that the listening process has exited.
        Address::Unix(path) => connect_unix(path).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => ErrorKind::ConnectionRefused.into(),
            _ => error,
        }),
    }
}

/// Listens on a URL's local addresses. An error names the URL.
pub(crate) async fn listen(
    url: &Url,
    reuse_port: bool,
) -> std::result::Result<Vec<Listener>, StartError> {
    let listeners = async {
        let addresses = match url.address() {
            Address::Tcp { host, port } if host.is_empty() => {
                vec![SocketAddr::from(([0; 4], *port))]
            }
            Address::Tcp { host, port } => {
                local_addresses(Resolver::system().lookup(host, *port).await?)
            }
            Address::Unix(path) => {
                return Ok(vec![Listener::Unix(bind_unix(Path::new(path)).await?)]);
            }
        };
        addresses.into_iter().map(|address| bind(address, reuse_port).map(Listener::Tcp)).collect()
    };
    listeners.await.map_err(|source| StartError::Listen { url: url.to_string(), source })
}

/// Binds a Unix socket. Replaces a stale socket file, as etcd does, but not one that is in use.
async fn bind_unix(path: &Path) -> Result<UnixSocketListener> {
    let is_stale = UnixStream::connect(path)
        .await
        .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
    if is_stale && symlink_metadata(path)?.file_type().is_socket() {
        remove_file(path)?;
    }
    Ok(UnixSocketListener { listener: UnixListener::bind(path)?, path: path.to_owned() })
}

fn bind(address: SocketAddr, reuse_port: bool) -> Result<TcpListener> {
    let socket = cli::socket::bind(address, reuse_port)?;
    // Accepted connections inherit keepalive, which eventually detects dead peers.
    socket.set_keepalive(true)?;
    socket.listen(BACKLOG)
}

/// An idle connection has no timeout, so TCP must notice a client whose host has vanished.
pub(crate) fn configure(socket: &TcpStream) -> Result<()> {
    set_socket_keepalive(socket, true)?;
    set_tcp_keepidle(socket, KEEPALIVE_INTERVAL)?;
    set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    socket.set_nodelay(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn port_is_shared_only_with_reuse_port() {
        let first = bind(([127, 0, 0, 1], 0).into(), true).unwrap();
        assert_eq!(
            [false, true].map(|reuse_port| bind(first.local_addr().unwrap(), reuse_port).is_ok()),
            [false, true]
        );
    }

    #[tokio::test]
    async fn accepted_connection_is_probed_while_idle() {
        let listener = bind(([127, 0, 0, 1], 0).into(), false).unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, _) = Listener::Tcp(listener).accept().await.unwrap();
        assert!(rustix::net::sockopt::socket_keepalive(&socket).unwrap());
    }

    #[tokio::test]
    async fn only_stale_unix_sockets_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let url = Url::parse(&format!("unix://{}", path.display())).unwrap();
        drop(UnixListener::bind(&path).unwrap());
        let listeners = listen(&url, false).await.unwrap();
        assert!(matches!(listen(&url, false).await, Err(StartError::Listen { .. })));

        let mut client = UnixStream::connect(&path).await.unwrap();
        // The first connection came from the second listener, which checked whether the socket is
        // in use.
        let _ = listeners[0].accept().await.unwrap();
        let (mut socket, _) = listeners[0].accept().await.unwrap();
        client.write_all(b"question").await.unwrap();
        let mut received = [0; 8];
        socket.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"question");
        drop(listeners);
        assert!(!path.exists());

        std::fs::write(&path, "somebody's text").unwrap();
        assert!(listen(&url, false).await.is_err());
        assert_eq!(std::fs::read(&path).unwrap(), b"somebody's text");
    }
}
