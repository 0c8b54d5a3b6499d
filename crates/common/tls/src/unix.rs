//! Wraps Unix sockets in `TcpStream`. Both use the same read and write system calls, so I/O code
//! need not distinguish them.

use std::io::Result;
use std::os::fd::OwnedFd;
use tokio::net::{TcpStream, UnixStream};

/// Connects to the Unix socket at `path`.
pub async fn connect_unix(path: &str) -> Result<TcpStream> {
    from_unix(UnixStream::connect(path).await?)
}

/// Wraps a connected Unix socket.
pub fn from_unix(socket: UnixStream) -> Result<TcpStream> {
    TcpStream::from_std(OwnedFd::from(socket.into_std()?).into())
}
