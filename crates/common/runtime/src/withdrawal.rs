//! Closes and reopens the client ports of a member that [withdraws](replica::Availability).

use replica::Impairment;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;
use tracing::{info, warn};

/// Interval between attempts to reopen a port.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// Logs the start and the end of a withdrawal.
pub fn log_change(before: Option<Impairment>, after: Option<Impairment>) {
    match after {
        _ if before == after => {}
        Some(impairment) => warn!(
            "disconnecting all clients, so that they use other members; {}",
            impairment.reason()
        ),
        None => info!("accepting clients again"),
    }
}

/// Binds a closed port without listening. Connections are refused, and no outgoing connection takes
/// the port.
pub fn reserve_port(address: SocketAddr, reuse_port: bool) -> Option<tokio::net::TcpSocket> {
    // Other systems drop connection attempts to such a port silently.
    if !cfg!(target_os = "linux") {
        return None;
    }
    cli::socket::bind(address, reuse_port).ok()
}

/// Repeats `listen` until it succeeds.
pub async fn reopen<T, E: Display, F: Future<Output = Result<T, E>>>(listen: impl Fn() -> F) -> T {
    loop {
        match listen().await {
            Ok(listener) => return listener,
            Err(error) => warn!(%error, "failed to reopen a client port; retrying"),
        }
        tokio::time::sleep(REOPEN_INTERVAL).await;
    }
}
