//! Resolves URLs to sockets.

use crate::error::StartError;
use etcd_wire::url::{Address, Url, authority};
use runtime::{peer_socket, withdrawal};
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use std::fs::{remove_file, symlink_metadata};
use std::io::{Error, ErrorKind, Result};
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

/// One address that a URL resolves to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Endpoint {
    Tcp(SocketAddr),
    Unix(String),
}

impl Endpoint {
    pub(crate) async fn connect(&self) -> Result<TcpStream> {
        match self {
            Endpoint::Tcp(address) => peer_socket::connect(*address).await,
            // A missing socket file means that the listening process has exited.
            Endpoint::Unix(path) => connect_unix(path).await.map_err(|error| match error.kind() {
                ErrorKind::NotFound => ErrorKind::ConnectionRefused.into(),
                _ => error,
            }),
        }
    }
}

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
    /// The bound address; `None` for a Unix socket. A wildcard is `0.0.0.0`, to which a client can connect without IPv6.
    pub(crate) fn local_address(&self) -> Option<SocketAddr> {
        match self {
            Listener::Tcp(listener) => listener.local_addr().ok().map(|address| match address.ip().is_unspecified() {
                true => (Ipv4Addr::UNSPECIFIED, address.port()).into(),
                false => address,
            }),
            Listener::Unix(_) => None,
        }
    }

    /// Refuses connections until `resumed` completes.
    pub(crate) async fn pause(self, reuse_port: bool, resumed: impl Future<Output = ()>) -> Listener {
        match self {
            Listener::Tcp(listener) => {
                let address = listener.local_addr().expect("a listener is bound");
                drop(listener);
                let reservation = withdrawal::reserve_port(address, reuse_port);
                resumed.await;
                drop(reservation);
                Listener::Tcp(withdrawal::reopen(|| std::future::ready(bind(address, reuse_port))).await)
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

/// Resolves a URL to all of its addresses. Skips DNS if the host is an IP address.
pub(crate) async fn resolve(url: &Url) -> Result<Vec<Endpoint>> {
    let (host, port) = match url.address() {
        Address::Tcp { host, port } => (host, *port),
        Address::Unix(path) => return Ok(vec![Endpoint::Unix(path.clone())]),
    };
    if let Ok(ip) = host.parse() {
        return Ok(vec![Endpoint::Tcp(SocketAddr::new(ip, port))]);
    }
    Ok(tokio::net::lookup_host((host.as_str(), port)).await?.map(Endpoint::Tcp).collect())
}

/// Connects to the first of the URL's addresses that accepts.
pub(crate) async fn connect(url: &Url) -> Result<TcpStream> {
    let mut last_error = Error::new(ErrorKind::NotFound, format!("{} resolves to no address", authority(url)));
    for endpoint in resolve(url).await? {
        match endpoint.connect().await {
            Ok(socket) => return Ok(socket),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Listens on a URL's addresses. An error names the URL.
pub(crate) async fn listen(url: &Url, reuse_port: bool) -> std::result::Result<Vec<Listener>, StartError> {
    let listen_error = |source| StartError::Listen { url: url.to_string(), source };
    let addresses = match url.address() {
        Address::Tcp { host, port } if host.is_empty() => vec![SocketAddr::from(([0; 4], *port))],
        Address::Unix(path) => return Ok(vec![Listener::Unix(bind_unix(Path::new(path)).await.map_err(listen_error)?)]),
        Address::Tcp { .. } => {
            let endpoints = resolve(url).await.map_err(listen_error)?.into_iter();
            endpoints.filter_map(|endpoint| if let Endpoint::Tcp(address) = endpoint { Some(address) } else { None }).collect()
        }
    };

    // `localhost` may resolve to both 127.0.0.1 and ::1, even on a host without IPv6.
    let mut listeners = Vec::new();
    let mut last_error = None;
    for address in addresses {
        match bind(address, reuse_port) {
            Ok(listener) => listeners.push(Listener::Tcp(listener)),
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => last_error = Some(error),
            Err(error) => return Err(listen_error(error)),
        }
    }

    match last_error {
        Some(error) if listeners.is_empty() => Err(listen_error(error)),
        _ => Ok(listeners),
    }
}

/// Binds a Unix socket. Replaces a stale socket file, as etcd does, but not one that is in use.
async fn bind_unix(path: &Path) -> Result<UnixSocketListener> {
    let is_stale = UnixStream::connect(path).await.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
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
        assert_eq!([false, true].map(|reuse_port| bind(first.local_addr().unwrap(), reuse_port).is_ok()), [false, true]);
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
        // The first connection came from the second listener, which checked whether the socket is in use.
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
