//! Simulated network partitions between members, for `quorate dev`.
//!
//! A cut link is a black hole in both directions: no data arrives, and no connection is refused or
//! closed. Members dial each other, and each one stalls the traffic on its own outbound
//! connections.
//!
//! ```text
//!   quorate dev ── "cut 127.0.0.1:2480" ──▶ member's stdin ──▶ connections to that address stall
//!                  "heal 127.0.0.1:2480" ─▶                    they resume, and abandoned ones are closed
//! ```
//!
//! Enabled only if the parent process sets [`CUT_ENV_VAR`] and connects a pipe to stdin. Otherwise
//! links cannot be cut, and the only overhead is one `Option` check.

use consensus::SmallMap;
use std::any::Any;
use std::fmt::Debug;
use std::io::{self, BufRead, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::thread;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, copy_bidirectional};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tracing::{info, warn};

/// Environment variable that enables link commands. Its value is a space-separated list of
/// addresses that are cut at startup.
pub const CUT_ENV_VAR: &str = "QUORATE_DEV_CUT";

static SWITCHES: LazyLock<Option<CutSwitches>> = LazyLock::new(CutSwitches::from_env);

/// Returns the switch for the link to an address, or `None` if simulated partitions are disabled.
pub fn switch(to: SocketAddr) -> Option<CutSwitch> {
    SWITCHES.as_ref().map(|switches| switches.to(to))
}

/// Waits until the link to an address is not cut.
pub async fn wait_until_reachable(to: SocketAddr) {
    if let Some(switch) = switch(to) {
        switch.healed().await;
    }
}

/// Relays the connection through a task if simulated partitions are enabled. For low-traffic
/// callers that need a plain `TcpStream`.
pub fn relayed(socket: TcpStream) -> io::Result<TcpStream> {
    let Some(switch) = switch(socket.peer_addr()?) else { return Ok(socket) };
    let mut remote = switch.wrap(socket);
    let (local, mut inner) = UnixStream::pair()?;
    tokio::spawn(async move { copy_bidirectional(&mut inner, &mut remote).await });
    // Unix and TCP sockets use the same read and write system calls.
    TcpStream::from_std(std::os::fd::OwnedFd::from(local.into_std()?).into())
}

/// The cut switches of all addresses.
#[derive(Clone, Default)]
struct CutSwitches(Arc<Mutex<SmallMap<SocketAddr, CutSwitch>>>);

impl CutSwitches {
    fn from_env() -> Option<CutSwitches> {
        let cut = std::env::var(CUT_ENV_VAR).ok()?;
        let input = rustix::fs::fstat(io::stdin()).ok()?;
        if rustix::fs::FileType::from_raw_mode(input.st_mode) != rustix::fs::FileType::Fifo {
            return None;
        }
        let switches = CutSwitches::default();
        cut.split_whitespace().for_each(|address| switches.execute(&format!("cut {address}")));
        let shared = switches.clone();
        let reader = thread::Builder::new().name("cuts".to_owned());
        let reader = reader.spawn(move || {
            io::stdin()
                .lock()
                .lines()
                .map_while(Result::ok)
                .for_each(|command| shared.execute(&command))
        });
        reader.ok().map(|_| switches)
    }

    fn to(&self, address: SocketAddr) -> CutSwitch {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get_or_default(address).clone()
    }

    fn execute(&self, command: &str) {
        let (verb, address) = command.split_once(' ').unwrap_or_default();
        match (verb, address.parse()) {
            ("cut", Ok(address)) => {
                info!(%address, "link to peer cut by `quorate dev`");
                self.to(address).cut();
            }
            ("heal", Ok(address)) => {
                info!(%address, "link to peer healed by `quorate dev`");
                self.to(address).heal();
            }
            _ => {
                warn!(command, "invalid link command: expected \"cut ADDRESS\" or \"heal ADDRESS\"")
            }
        }
    }
}

/// The switch that cuts the link to one address. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CutSwitch(Arc<CutState>);

#[derive(Debug)]
struct CutState {
    is_cut: watch::Sender<bool>,
    /// Connections dropped during the partition. They stay open until it heals, so that the peer
    /// does not see them close.
    abandoned: Mutex<Vec<Box<dyn Any + Send>>>,
}

impl Default for CutState {
    fn default() -> CutState {
        CutState { is_cut: watch::Sender::new(false), abandoned: Mutex::default() }
    }
}

impl CutSwitch {
    /// Wraps a connection so that this switch controls it.
    pub fn wrap<S>(&self, socket: S) -> CuttableStream<S>
    where
        S: Send + 'static,
    {
        let gate = || CuttableDirection { switch: self.clone(), healing: None };
        CuttableStream { socket: Some(socket), reads: gate(), writes: gate() }
    }

    /// Waits until the link is not cut.
    pub async fn healed(&self) {
        // Cannot fail: `self` keeps the sender alive.
        let _ = self.0.is_cut.subscribe().wait_for(|is_cut| !is_cut).await;
    }

    /// Whether the link is currently cut.
    pub fn is_cut(&self) -> bool {
        *self.0.is_cut.borrow()
    }

    fn cut(&self) {
        self.0.is_cut.send_replace(true);
    }

    fn heal(&self) {
        self.0.is_cut.send_replace(false);
        let abandoned = std::mem::take(&mut *self.abandoned());
        drop(abandoned);
    }

    /// Closes a connection. If the link is cut, the close is deferred until it heals.
    pub fn close(&self, socket: impl Any + Send) {
        let mut abandoned = self.abandoned();
        if self.is_cut() {
            abandoned.push(Box::new(socket));
        }
    }

    fn abandoned(&self) -> MutexGuard<'_, Vec<Box<dyn Any + Send>>> {
        self.0.abandoned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A connection that passes no data while its link is cut.
#[derive(Debug)]
pub struct CuttableStream<S: Send + 'static> {
    /// `None` only during drop.
    socket: Option<S>,
    reads: CuttableDirection,
    writes: CuttableDirection,
}

/// One direction of a connection.
struct CuttableDirection {
    switch: CutSwitch,
    /// Set while waiting for the link to heal.
    healing: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Debug for CuttableDirection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("CuttableDirection").field(&self.switch.is_cut()).finish()
    }
}

impl CuttableDirection {
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.healing.is_some() || self.switch.is_cut() {
            let switch = self.switch.clone();
            let healing =
                self.healing.get_or_insert_with(|| Box::pin(async move { switch.healed().await }));
            ready!(healing.as_mut().poll(cx));
            self.healing = None;
        }
        Poll::Ready(())
    }
}

impl<S: Unpin + Send + 'static> CuttableStream<S> {
    fn socket(&mut self) -> io::Result<Pin<&mut S>> {
        self.socket.as_mut().map(Pin::new).ok_or_else(|| ErrorKind::NotConnected.into())
    }
}

impl<S: Send + 'static> Drop for CuttableStream<S> {
    fn drop(&mut self) {
        if let Some(socket) = self.socket.take() {
            self.reads.switch.close(socket);
        }
    }
}

impl<S: AsyncRead + Unpin + Send + 'static> AsyncRead for CuttableStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.reads.poll_open(cx));
        self.socket()?.poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin + Send + 'static> AsyncWrite for CuttableStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.writes.poll_open(cx));
        self.socket()?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.writes.poll_open(cx));
        self.socket()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Closing a connection does not wait for the network.
        if self.writes.switch.is_cut() {
            Poll::Ready(Ok(()))
        } else {
            self.socket()?.poll_shutdown(cx)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::timeout;

    /// Time to wait before concluding that an operation is blocked.
    const SHORT_WAIT: Duration = Duration::from_millis(30);

    #[tokio::test]
    async fn cut_blocks_traffic_without_losing_buffered_data() {
        let switch = CutSwitch::default();
        let (local, mut remote) = duplex(64);
        let mut local = switch.wrap(local);
        local.write_all(b"a").await.expect("write before cut");
        switch.cut();
        remote.write_all(b"b").await.expect("write from peer");
        assert!(
            timeout(SHORT_WAIT, local.read_u8()).await.is_err()
                && timeout(SHORT_WAIT, local.write_u8(b'c')).await.is_err()
        );
        assert!(
            timeout(SHORT_WAIT, switch.healed()).await.is_err(),
            "new connections must block too"
        );
        switch.heal();
        assert_eq!(local.read_u8().await.expect("read after heal"), b'b');
        local.write_u8(b'd').await.expect("write after heal");
        let mut received = [0; 2];
        remote.read_exact(&mut received).await.expect("read on peer");
        assert_eq!(&received, b"ad");
    }

    #[tokio::test]
    async fn peer_sees_close_only_after_heal() {
        let switch = CutSwitch::default();
        let (local, mut remote) = duplex(64);
        let mut local = switch.wrap(local);
        switch.cut();
        local.shutdown().await.expect("shutdown succeeds during a partition");
        drop(local);
        assert!(timeout(SHORT_WAIT, remote.read_u8()).await.is_err());
        switch.heal();
        assert!(
            remote.read_u8().await.is_err_and(|error| error.kind() == ErrorKind::UnexpectedEof)
        );
    }

    #[test]
    fn command_requires_verb_and_address() {
        let switches = CutSwitches::default();
        let address: SocketAddr = "127.0.0.1:2480".parse().expect("valid address");
        for (command, is_cut) in [
            ("cut 127.0.0.1:2480", true),
            ("heal m1", true),
            ("", true),
            ("heal 127.0.0.1:2480", false),
        ] {
            switches.execute(command);
            assert_eq!(switches.to(address).is_cut(), is_cut, "{command}");
        }
    }

    #[test]
    fn partitions_are_disabled_by_default() {
        assert!(switch("127.0.0.1:2480".parse().expect("valid address")).is_none());
    }
}
