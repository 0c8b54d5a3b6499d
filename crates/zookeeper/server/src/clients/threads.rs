//! The socket-thread side of a connection: socket I/O, TLS, decoding of writes, and the reads
//! served by its [relay](zookeeper_member::ConnectionRelay).

use super::SCRATCH_BYTES;
use super::mailbox::{Mailbox, ServerSideConnectionState};
use super::socket_task::READS_PER_POLL;
use crate::net::encryption::{ClientStream, ClientTls};
use bytes::BytesMut;
use runtime::clock::Clock;
use runtime::threads::spawn_parallel;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, RwLock};
use std::task::{Context, Poll, ready};
use tokio::net::TcpStream;
use tokio::task::yield_now;
use zookeeper_member::{PublishedNodes, WriteDecoder};

/// Maximum output buffer capacity retained between replies.
const OUTPUT_BYTES_RESERVED: usize = 16 << 10;

thread_local! {
    /// Read buffer shared by all connections of a thread.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
}

/// Serves sockets in [parallel tasks](runtime::threads), which read the published nodes.
pub(super) struct SocketThreads {
    /// Lock order: acquire this before any mailbox.
    published: Arc<RwLock<PublishedNodes>>,
    clock: Clock,
    frame_bytes_max: usize,
}

impl SocketThreads {
    pub(super) fn new(
        published: Arc<RwLock<PublishedNodes>>,
        clock: Clock,
        frame_bytes_max: usize,
    ) -> SocketThreads {
        SocketThreads { published, clock, frame_bytes_max }
    }

    /// Serves a socket in a new task. With `tls` (the settings, and whether TLS is
    /// optional), the mailbox first reports the handshake result.
    pub(super) fn serve(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        tls: Option<(ClientTls, bool)>,
    ) -> Arc<Mailbox> {
        let mailbox = Arc::new(Mailbox::default());
        let mailbox_end = ClientThreadMailboxEnd(mailbox.clone());
        let published = self.published.clone();
        let clock = self.clock;
        let decoder = WriteDecoder::new(self.frame_bytes_max);

        spawn_parallel(async move {
            let stream = match tls {
                None => ClientStream::Plain(socket),
                Some((tls, is_optional)) => {
                    match Box::pin(tls.accept(socket, address, is_optional)).await {
                        Ok((stream, certificate)) => {
                            mailbox_end.0.finish_handshake(Ok(certificate));
                            stream
                        }
                        Err(error) => return mailbox_end.0.finish_handshake(Err(error)),
                    }
                }
            };

            let stream = Arc::new(stream);
            mailbox_end.0.share_stream(&stream);
            let mut connection = ClientThreadSocket {
                stream,
                mailbox_end,
                published,
                clock,
                decoder,
                output: BytesMut::new(),
                sent: 0,
                is_shut_down: false,
            };
            poll_fn(move |context| connection.poll(context)).await;
        });
        mailbox
    }
}

/// The client thread's end of a mailbox. Dropping it signals to the server's thread that the socket
/// is gone.
struct ClientThreadMailboxEnd(Arc<Mailbox>);

impl Drop for ClientThreadMailboxEnd {
    fn drop(&mut self) {
        self.0.end_output();
        self.0.end_input();
    }
}

struct ClientThreadSocket {
    stream: Arc<ClientStream>,
    mailbox_end: ClientThreadMailboxEnd,
    published: Arc<RwLock<PublishedNodes>>,
    clock: Clock,
    decoder: WriteDecoder,
    /// Output taken from the mailbox. The first `sent` bytes have been written.
    output: BytesMut,
    sent: usize,
    /// The write side is shut down or has failed: the client gets no more bytes.
    is_shut_down: bool,
}

impl ClientThreadSocket {
    /// Ready when a read has failed, or the socket must be closed.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let _ = ready!(self.poll_io(context));
        // Send the TLS `close_notify` or alert on a best-effort basis.
        let _ = self.stream.poll_shutdown(context);
        Poll::Ready(())
    }

    fn poll_io(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..READS_PER_POLL {
            match self.send(context) {
                (ServerSideConnectionState::Closed, _) => return Poll::Ready(Ok(())),
                (ServerSideConnectionState::Reset, _) => {
                    return Poll::Ready(self.stream.tcp().set_zero_linger());
                }
                (_, false) => return Poll::Pending,
                (_, true) => {
                    ready!(SCRATCH.with_borrow_mut(|scratch| self.poll_receive(context, scratch)))?
                }
            }
        }
        // An immediate self-wake would starve the tasks that wait for I/O.
        pin!(yield_now()).poll(context).map(Ok)
    }

    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        scratch: &mut [u8],
    ) -> Poll<io::Result<()>> {
        match ready!(self.stream.poll_read(context, scratch))? {
            0 => self.mailbox_end.0.end_input(),
            read => self.mailbox_end.0.receive(
                &self.published,
                self.clock,
                &scratch[..read],
                self.decoder.decode(&scratch[..read]),
            ),
        }
        Poll::Ready(Ok(()))
    }

    /// Writes until the socket would block. Returns the server-side state and whether more input is
    /// wanted.
    fn send(&mut self, context: &mut Context<'_>) -> (ServerSideConnectionState, bool) {
        loop {
            let (server_state, wants_input) =
                self.mailbox_end.0.exchange(context, &mut self.output);
            // After a write error, the remaining input is still read: it may end with writes and
            // closeSession.
            if !self.is_shut_down && self.write(context, server_state).is_err() {
                self.end_output();
            }
            if self.output.is_empty() || (self.sent < self.output.len() && !self.is_shut_down) {
                return (server_state, wants_input);
            }

            self.sent = 0;
            self.output.clear();
            if self.output.capacity() > OUTPUT_BYTES_RESERVED {
                self.output = BytesMut::new();
            }
        }
    }

    fn write(
        &mut self,
        context: &mut Context<'_>,
        server_state: ServerSideConnectionState,
    ) -> io::Result<()> {
        if self.output.is_empty() {
            return self.finish(context, server_state);
        }
        while self.sent < self.output.len() {
            match self.stream.poll_write(context, &self.output[self.sent..])? {
                Poll::Ready(0) => return Err(ErrorKind::WriteZero.into()),
                Poll::Ready(written) => self.sent += written,
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    /// Called when the mailbox is empty. Flushes the TLS buffer, then shuts down the write side if
    /// the server has no more output.
    fn finish(
        &mut self,
        context: &mut Context<'_>,
        server_state: ServerSideConnectionState,
    ) -> io::Result<()> {
        if server_state == ServerSideConnectionState::Open {
            let _ = self.stream.poll_flush(context)?;
        } else if self.stream.poll_shutdown(context)?.is_ready() {
            self.end_output();
        }
        Ok(())
    }

    fn end_output(&mut self) {
        self.is_shut_down = true;
        self.mailbox_end.0.end_output();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assemble::tree_settings;
    use crate::config::Config;
    use std::time::Duration;
    use tokio::io::{AsyncWriteExt, ReadBuf};
    use tokio::net::TcpListener;
    use zookeeper_member::{Connections, SendResult, Settings};

    fn published_nodes() -> PublishedNodes {
        let config = Config::standalone("unused");
        let settings = Settings {
            frame_bytes_max: 1024,
            outstanding_max: 1,
            window_bytes: 1 << 20,
            connections_max: 1,
            connections_per_address_max: 0,
            election_hold: Duration::ZERO,
            session_hold_max: Duration::ZERO,
            session_leases: false,
            logins: config.logins.clone(),
            reconfig_enabled: false,
            tree: tree_settings(&config),
        };
        Connections::new(settings, 1, replica::RequestToken(1)).begin_publishing()
    }

    #[tokio::test]
    async fn remaining_input_is_read_after_a_write_error() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut socket, _) = listener.accept().await.unwrap();
        client.write_all(b"x").await.unwrap();
        // The first write fails with EPIPE, before the first read.
        socket.writable().await.unwrap();
        socket.shutdown().await.unwrap();

        let mailbox = Arc::new(Mailbox::default());
        mailbox.deliver(&mut BytesMut::from("reply"), None);
        let mut connection = ClientThreadSocket {
            stream: Arc::new(ClientStream::Plain(socket)),
            mailbox_end: ClientThreadMailboxEnd(mailbox.clone()),
            published: Arc::new(RwLock::new(published_nodes())),
            clock: Clock::new(),
            decoder: WriteDecoder::new(1024),
            output: BytesMut::new(),
            sent: 0,
            is_shut_down: false,
        };

        let mut input = [0];
        poll_fn(|context| {
            assert!(connection.poll(context).is_pending());
            mailbox.poll_input(context, &mut ReadBuf::new(&mut input))
        })
        .await;
        assert_eq!(&input, b"x");
        assert_eq!(mailbox.deliver(&mut BytesMut::new(), None), SendResult::Broken);

        mailbox.close();
        poll_fn(|context| connection.poll(context)).await;
    }
}
