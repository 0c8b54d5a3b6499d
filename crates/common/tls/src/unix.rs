//! Unix sockets as TCP sockets: both are read and written with the same system calls. So nothing that carries bytes needs to tell them apart.

use std::io::Result;
use std::os::fd::OwnedFd;
use tokio::net::{TcpStream, UnixStream};

/// A connection to the process that listens at a file.
pub async fn connect_unix(path: &str) -> Result<TcpStream> {
    from_unix(UnixStream::connect(path).await?)
}

/// A connection that came to a file.
pub fn from_unix(socket: UnixStream) -> Result<TcpStream> {
    TcpStream::from_std(OwnedFd::from(socket.into_std()?).into())
}
