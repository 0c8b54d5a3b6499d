//! The socket of a link. `quorate dev` can simulate a partition on an outgoing connection, which
//! blocks all its traffic.

use crate::net::socket::{ClientOrPeerSocket, try_read_plain};
use bytes::BytesMut;
use runtime::cuts::{CutSwitch, switch};
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;

/// Allocation size of the read buffer.
pub(super) const READ_BYTES: usize = 64 << 10;
/// Minimum spare capacity before the read buffer grows.
const READ_BYTES_MIN: usize = 4 << 10;
/// Maximum bytes decrypted per read: one TLS record.
const TLS_RECORD_BYTES: usize = 16 << 10;

/// A socket with an optional switch for simulated partitions.
pub(crate) struct PartitionableSocket {
    /// `None` only during drop.
    socket: Option<ClientOrPeerSocket>,
    switch: Option<CutSwitch>,
}

impl PartitionableSocket {
    /// Wraps an incoming connection.
    pub(crate) fn accepted(socket: ClientOrPeerSocket) -> PartitionableSocket {
        PartitionableSocket { socket: Some(socket), switch: None }
    }

    /// Wraps an outgoing connection.
    pub(crate) fn opened(socket: ClientOrPeerSocket) -> PartitionableSocket {
        // Only `quorate dev` simulates partitions, and it does not use TLS.
        let switch = if let ClientOrPeerSocket::Plain(socket) = &socket {
            socket.peer_addr().ok().and_then(switch)
        } else {
            None
        };
        PartitionableSocket { socket: Some(socket), switch }
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket()?.peer_addr()
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket()?.tcp().local_addr().map(cli::socket::canonical)
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        self.wait_until_healed().await;
        let socket = self.socket()?;
        poll_fn(|context| socket.poll_read_ready(context)).await
    }

    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.wait_until_healed().await;
        let socket = self.socket()?;
        poll_fn(|context| socket.poll_write_ready(context)).await
    }

    pub(crate) fn try_read_buf(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.check_partition()?;
        let socket = match self.socket()? {
            ClientOrPeerSocket::Plain(socket) => {
                let capacity = buffer.capacity() - buffer.len();
                return try_read_plain(socket, capacity, || socket.try_read_buf(buffer));
            }
            socket => socket,
        };
        // Decrypted data has to be copied anyway.
        let mut chunk = [0; TLS_RECORD_BYTES];
        let capacity = (buffer.capacity() - buffer.len()).clamp(1, TLS_RECORD_BYTES);
        let read = socket.try_read(&mut chunk[..capacity])?;
        buffer.extend_from_slice(&chunk[..read]);
        Ok(read)
    }

    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.check_partition()?;
        self.socket()?.try_write_vectored(slices)
    }

    async fn wait_until_healed(&self) {
        if let Some(switch) = &self.switch {
            switch.healed().await;
        }
    }

    fn check_partition(&self) -> io::Result<()> {
        if self.switch.as_ref().is_some_and(CutSwitch::is_cut) {
            Err(ErrorKind::WouldBlock.into())
        } else {
            Ok(())
        }
    }

    fn socket(&self) -> io::Result<&ClientOrPeerSocket> {
        self.socket.as_ref().ok_or_else(|| ErrorKind::NotConnected.into())
    }
}

impl Drop for PartitionableSocket {
    fn drop(&mut self) {
        if let (Some(switch), Some(ClientOrPeerSocket::Plain(socket))) =
            (&self.switch, self.socket.take())
        {
            switch.close(socket);
        }
    }
}

/// Reads more data into `buffer`. EOF is an error.
pub(crate) async fn fill(stream: &PartitionableSocket, buffer: &mut BytesMut) -> io::Result<()> {
    // Transactions keep referencing the read buffer, so fill each allocation before starting a new
    // one.
    if buffer.capacity() - buffer.len() < READ_BYTES_MIN {
        buffer.reserve(READ_BYTES);
    }
    loop {
        stream.readable().await?;
        match stream.try_read_buf(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}
