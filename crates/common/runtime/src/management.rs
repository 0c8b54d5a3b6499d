//! The channel through which `quorate pod` observes the server in its own process, and changes the membership.

use reconciler::{Change, ServerState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::timeout;

/// Timeout for a quorum to confirm a leader.
pub const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for an observation. A server that exceeds it is hung.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(15);

pub fn channel() -> (ServerHandle, Management) {
    let (sender, receiver) = mpsc::channel(1);
    (ServerHandle(sender), Management(Arc::new(Mutex::new(receiver))))
}

/// The operations that a product provides.
pub trait ManagedServer {
    /// With `confirm`, a leader first confirms its membership with a quorum.
    fn observe(&mut self, confirm: bool) -> impl Future<Output = ServerState>;
    /// Returns once the outcome is known, or a timeout has passed.
    fn change(&mut self, change: Change, version: u64) -> impl Future<Output = Result<(), String>>;
}

#[derive(Debug)]
enum Request {
    Observe { confirm: bool, reply: oneshot::Sender<ServerState> },
    Change { change: Change, version: u64, reply: oneshot::Sender<Result<(), String>> },
}

/// The server's end of the channel.
#[derive(Clone, Debug)]
pub struct Management(Arc<Mutex<mpsc::Receiver<Request>>>);

impl Management {
    /// Serves one request at a time, so an observation follows all earlier changes.
    pub async fn serve(self, mut server: impl ManagedServer) {
        let mut requests = self.0.lock().await;
        while let Some(request) = requests.recv().await {
            match request {
                Request::Observe { confirm, reply } => drop(reply.send(server.observe(confirm).await)),
                Request::Change { change, version, reply } => drop(reply.send(server.change(change, version).await)),
            }
        }
    }
}

/// The pod's end of the channel.
#[derive(Debug)]
pub struct ServerHandle(mpsc::Sender<Request>);

impl ServerHandle {
    /// Returns `None` if the server is starting, stopping or hung.
    pub async fn observe(&self, confirm: bool) -> Option<ServerState> {
        let (reply, state) = oneshot::channel();
        let request = async {
            self.0.send(Request::Observe { confirm, reply }).await.ok()?;
            state.await.ok()
        };
        timeout(OBSERVE_TIMEOUT, request).await.ok().flatten()
    }

    pub async fn change(&self, change: Change, version: u64) -> Result<(), String> {
        let (reply, result) = oneshot::channel();
        let _ = self.0.send(Request::Change { change, version, reply }).await;
        result.await.unwrap_or_else(|_| Err("the server is stopping".to_owned()))
    }
}
