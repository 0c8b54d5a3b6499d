//! Connects to the first address that accepts, with staggered attempts (RFC 8305).
//!
//! The next attempt starts when the earlier ones have failed, or have been unanswered for
//! [`ATTEMPT_DELAY`]. While a lookup or an attempt is pending, the addresses that have failed are
//! tried again, because their process may be starting.

use crate::lookups::{Lookup, LookupError};
use crate::names::{Resolver, with_port};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::HashMap;
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, sleep_until};

/// Time for which an attempt runs alone, and the delay before an address is tried again.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

struct Target {
    lookup: Arc<Lookup<Vec<SocketAddr>>>,
    port: u16,
}

struct Candidate {
    address: SocketAddr,
    /// Whether DNS denies the name that once had this address. A dial does not wait for it, or it
    /// would miss the name's return.
    is_denied: bool,
}

/// The attempts at one address.
struct Attempts {
    started_at: Instant,
    last_error: Option<Error>,
}

impl Resolver {
    /// Connects to a host. The caller applies a timeout.
    pub async fn connect(&self, host: &str, port: u16) -> Result<TcpStream> {
        self.connect_any(&[(host, port)], TcpStream::connect).await
    }

    /// Calls `attempt` with the addresses of `targets`, which are hosts and ports in order of
    /// preference, until one call succeeds.
    ///
    /// Fails once all lookups have finished and all addresses have failed. The error is
    /// `ConnectionRefused` only if every lookup succeeded, and every address that this host can use
    /// refused the connection.
    pub async fn connect_any<T, F>(
        &self,
        targets: &[(&str, u16)],
        attempt: impl Fn(SocketAddr) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let targets: Vec<Target> =
            targets.iter().map(|&(host, port)| Target { lookup: self.start(host), port }).collect();
        let mut lookups = FuturesUnordered::new();
        for target in &targets {
            lookups.push(target.lookup.wait());
        }

        let mut tried: HashMap<SocketAddr, Attempts> = HashMap::new();
        let mut running = FuturesUnordered::new();
        let attempt = &attempt;
        let run = |address: SocketAddr, is_retry: bool| async move {
            if is_retry {
                sleep(ATTEMPT_DELAY).await;
            }
            (address, attempt(address).await)
        };

        loop {
            let now = Instant::now();
            let candidates = candidates(&targets, now);
            let unanswered = |candidate: &Candidate| {
                tried.get(&candidate.address).filter(|it| it.last_error.is_none())
            };
            let next_attempt_at = candidates
                .iter()
                .filter_map(unanswered)
                .map(|it| it.started_at + ATTEMPT_DELAY)
                .max();

            if next_attempt_at.is_none_or(|at| at <= now) {
                let is_awaited = candidates
                    .iter()
                    .any(|candidate| !candidate.is_denied && unanswered(candidate).is_some());
                if let Some(next) =
                    candidates.iter().find(|candidate| !tried.contains_key(&candidate.address))
                {
                    tried.insert(next.address, Attempts { started_at: now, last_error: None });
                    running.push(run(next.address, false));
                    continue;
                }
                if lookups.is_empty() && !is_awaited {
                    return Err(failure(&targets, &candidates, tried));
                }
            }

            let deadlines =
                targets.iter().map(|target| target.lookup.overdue_at()).chain(next_attempt_at);
            let deadline = deadlines.filter(|at| *at > now).min();
            tokio::select! {
                biased;
                Some(_) = lookups.next(), if !lookups.is_empty() => {}
                Some((address, result)) = running.next(), if !running.is_empty() => match result {
                    // The name has moved since this attempt started.
                    _ if candidates.iter().all(|candidate| candidate.address != address) => drop(tried.remove(&address)),
                    Ok(connection) => return Ok(connection),
                    Err(error) => {
                        tried.insert(address, Attempts { started_at: now, last_error: Some(error) });
                        running.push(run(address, true));
                    }
                },
                () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => {}
            }
        }
    }
}

/// Makes one connection attempt, from `source` if that is of the same address family.
pub async fn connect_from(source: Option<IpAddr>, address: SocketAddr) -> Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(source) = source.filter(|source| source.is_ipv4() == address.is_ipv4()) {
        socket.bind((source, 0).into())?;
    }
    socket.connect(address).await
}

/// Splits `host:port` or `[address]:port`.
pub fn split_host_port(text: &str) -> Result<(&str, u16)> {
    let parts = text
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    parts.ok_or_else(|| {
        Error::new(ErrorKind::InvalidInput, format!("invalid address {text:?}: expected HOST:PORT"))
    })
}

/// Whether an error shows that this host cannot use the address at all, for example because it has
/// no IPv6.
pub(crate) fn is_unavailable(error: &Error) -> bool {
    error.kind() == ErrorKind::AddrNotAvailable || error.raw_os_error() == Some(libc::EAFNOSUPPORT)
}

/// The addresses to try, in order: the current ones, then those of the last good answers.
fn candidates(targets: &[Target], now: Instant) -> Vec<Candidate> {
    let mut current = Vec::new();
    let mut stale = Vec::new();
    for Target { lookup, port } in targets {
        let result = lookup.result();
        let (list, addresses) = match result {
            Some(Ok(addresses)) => (&mut current, Some(addresses)),
            // The later targets are less preferred, so they wait too.
            None if now < lookup.overdue_at() => break,
            _ => (&mut stale, lookup.last_good()),
        };

        let is_denied = matches!(result, Some(Err(LookupError::Denied(_))));
        let addresses = addresses.map(|addresses| with_port(addresses, *port)).unwrap_or_default();
        list.extend(
            interleave(addresses).into_iter().map(|address| Candidate { address, is_denied }),
        );
    }
    current.append(&mut stale);
    current
}

/// Alternates the address families, starting with the one that the system prefers (RFC 8305 §4).
fn interleave(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (mut ordered, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);
    for (index, address) in others.into_iter().enumerate() {
        ordered.insert(ordered.len().min(2 * index + 1), address);
    }
    ordered
}

/// Selects the error to report. A refusal yields to any error that leaves open whether a process
/// listens.
fn failure(
    targets: &[Target],
    candidates: &[Candidate],
    mut tried: HashMap<SocketAddr, Attempts>,
) -> Error {
    if let Some(error) = targets.iter().find_map(|target| target.lookup.result()?.as_ref().err()) {
        return error.clone().into();
    }

    let errors = candidates
        .iter()
        .filter_map(|it| Some((it.address, tried.remove(&it.address)?.last_error?)));
    let selected = errors.min_by_key(|(address, error)| {
        (address.is_ipv6() && is_unavailable(error), error.kind() == ErrorKind::ConnectionRefused)
    });
    selected.map_or_else(
        || Error::new(ErrorKind::NotFound, "no address to connect to"),
        |(_, error)| error,
    )
}
