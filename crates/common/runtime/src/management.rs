//! The channel through which `quorate pod` observes the server in its own process, and changes the
//! membership.

use reconciler::{Change, ServerState};
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::time::timeout;

/// Timeout for an observation. A server that exceeds it is hung.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout for a quorum to confirm a leader, given the election timeout or the tick. It ends before
/// the server counts as hung.
pub fn confirm_timeout(timer: Duration) -> Duration {
    timer.clamp(Duration::from_secs(3), OBSERVE_TIMEOUT * 2 / 3)
}

pub fn channel() -> (ServerHandle, Management) {
    let (sender, receiver) = mpsc::channel(1);
    let admits_clients = watch::Sender::new(false);
    (
        ServerHandle {
            requests: sender,
            has_responded: AtomicBool::new(false),
            is_hung: Arc::default(),
            admits_clients: admits_clients.clone(),
        },
        Management { requests: Arc::new(Mutex::new(receiver)), admits_clients },
    )
}

/// The operations that a product provides.
pub trait ManagedServer {
    /// Why a membership change failed.
    type Error: Error + Send + Sync + 'static;

    /// With `confirm`, a leader first confirms its membership with a quorum. Returns `None` while
    /// the server does not know its data.
    fn observe(&mut self, confirm: bool) -> impl Future<Output = Option<ServerState>>;
    /// Returns once the outcome is known, or a timeout has passed.
    fn change(
        &mut self,
        change: Change,
        version: u64,
    ) -> impl Future<Output = Result<(), Self::Error>>;
}

/// Why a membership change failed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error("the server is stopping")]
    Stopping,
    #[error("{0}")]
    Failed(Box<dyn Error + Send + Sync>),
}

#[derive(Debug)]
enum Request {
    Observe { confirm: bool, reply: oneshot::Sender<Option<ServerState>> },
    Change { change: Change, version: u64, reply: oneshot::Sender<Result<(), ChangeError>> },
}

/// The server's end of the channel.
#[derive(Clone, Debug)]
pub struct Management {
    requests: Arc<Mutex<mpsc::Receiver<Request>>>,
    admits_clients: watch::Sender<bool>,
}

impl Management {
    /// Waits until the pod has [compared](reconciler::Pod::admits_clients) the server's data with
    /// the other pods'.
    pub async fn clients_admitted(&self) {
        let _ = self.admits_clients.subscribe().wait_for(|&is_admitted| is_admitted).await;
    }

    /// Waits until the pod admits no clients. Only etcd needs this: a removed ZooKeeper server
    /// still serves its clients.
    pub async fn clients_dismissed(&self) {
        let _ = self.admits_clients.subscribe().wait_for(|&is_admitted| !is_admitted).await;
    }

    /// Serves one request at a time, so an observation follows all earlier changes.
    pub async fn serve(self, mut server: impl ManagedServer) {
        let mut requests = self.requests.lock().await;
        while let Some(request) = requests.recv().await {
            match request {
                Request::Observe { confirm, reply } => {
                    drop(reply.send(server.observe(confirm).await))
                }
                Request::Change { change, version, reply } => {
                    let result = server.change(change, version).await;
                    let _ =
                        reply.send(result.map_err(|error| ChangeError::Failed(Box::new(error))));
                }
            }
        }
    }
}

/// The pod's end of the channel.
#[derive(Debug)]
pub struct ServerHandle {
    requests: mpsc::Sender<Request>,
    has_responded: AtomicBool,
    admits_clients: watch::Sender<bool>,
    /// Whether the server has started, and has not responded to the latest observation.
    pub is_hung: Arc<AtomicBool>,
}

impl ServerHandle {
    pub fn admit_clients(&self, is_admitted: bool) {
        self.admits_clients
            .send_if_modified(|current| std::mem::replace(current, is_admitted) != is_admitted);
    }

    /// Returns `None` if the server is starting, stopping or hung.
    pub async fn observe(&self, confirm: bool) -> Option<ServerState> {
        self.observe_within(OBSERVE_TIMEOUT, confirm).await
    }

    async fn observe_within(&self, limit: Duration, confirm: bool) -> Option<ServerState> {
        let (reply, state) = oneshot::channel();
        let request = async {
            self.requests.send(Request::Observe { confirm, reply }).await.ok()?;
            state.await.ok()?
        };
        let response = timeout(limit, request).await;
        // Loading or repairing the data may take any time.
        let has_responded =
            self.has_responded.fetch_or(matches!(response, Ok(Some(_))), Ordering::Relaxed);
        self.is_hung.store(has_responded && response.is_err(), Ordering::Relaxed);
        response.ok().flatten()
    }

    pub async fn change(&self, change: Change, version: u64) -> Result<(), ChangeError> {
        let (reply, result) = oneshot::channel();
        let _ = self.requests.send(Request::Change { change, version, reply }).await;
        result.await.unwrap_or(Err(ChangeError::Stopping))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Responds once.
    struct Hanging(Option<ServerState>);

    impl ManagedServer for Hanging {
        type Error = ChangeError;

        async fn observe(&mut self, _: bool) -> Option<ServerState> {
            if self.0.is_none() {
                std::future::pending::<()>().await;
            }
            self.0.take()
        }

        async fn change(&mut self, _: Change, _: u64) -> Result<(), ChangeError> {
            unreachable!()
        }
    }

    #[tokio::test]
    async fn only_a_server_that_has_started_can_be_hung() {
        let (handle, management) = channel();
        let observe = async |limit| {
            (
                handle.observe_within(limit, false).await.is_some(),
                handle.is_hung.load(Ordering::Relaxed),
            )
        };
        assert_eq!(observe(Duration::ZERO).await, (false, false));
        // Discard the request that timed out.
        management.requests.lock().await.recv().await;
        tokio::spawn(management.serve(Hanging(Some(ServerState::default()))));
        assert_eq!(
            [observe(OBSERVE_TIMEOUT).await, observe(Duration::ZERO).await],
            [(true, false), (false, true)]
        );
    }
}
