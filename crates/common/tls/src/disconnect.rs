//! Ends or reports the open connections whose peer certificates lose their trust.
//!
//! | Change of the files | Connections that end |
//! |---|---|
//! | The CRL lists a certificate | Those that presented it |
//! | A CA is removed, and no remaining CA was added after it | Those that no remaining CA accepts |
//! | A CA is removed with or after the addition of another, as in a rotation | None. Those that no remaining CA accepts are a [`Lockout`] |
//! | A file is unusable | None: its previous contents stay in use |

use super::certificate::{Certificate, is_issuer_candidate};
use super::lockout::{Lockout, LockoutCause};
use super::material::Part;
use super::reload::Reloading;
use super::session::Session;
use super::subject::distinguished_name;
use super::thread::HandshakeThread;
use super::verifier::Verifier;
use openssl::error::ErrorStack;
use openssl::x509::X509;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use tracing::warn;

/// Interval between reads of the CA file and the CRL.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Selects the verifier of a value that is built from files.
type VerifierFn<T> = fn(&Arc<T>) -> Option<Arc<Verifier>>;

/// The open connections of an acceptor or a connector.
#[derive(Clone)]
pub(crate) struct OpenConnections {
    opened: mpsc::UnboundedSender<Connection>,
    lockouts: Arc<Mutex<Vec<Lockout>>>,
}

struct Connection {
    /// The peer's certificates, leaf first.
    chain: Vec<X509>,
    host: IpAddr,
    disconnect: oneshot::Sender<()>,
    /// The cause and the peer's description, while its CA is retired.
    lockout: Option<(LockoutCause, String)>,
}

impl OpenConnections {
    /// Checks the files on `thread` until they are dropped.
    pub(crate) fn monitor<T: Send + Sync + 'static>(
        files: &Arc<Reloading<T>>,
        verifier: VerifierFn<T>,
        thread: &HandshakeThread,
    ) -> OpenConnections {
        let (sender, opened) = mpsc::unbounded_channel();
        let lockouts = Arc::default();
        let settings = files.settings();
        if let Some(initial) = verifier(&files.in_use())
            && (settings.ca_file.is_some() || settings.crl_file.is_some())
        {
            thread.spawn(run(
                Arc::downgrade(files),
                verifier,
                initial,
                opened,
                Arc::clone(&lockouts),
            ));
        }
        OpenConnections { opened: sender, lockouts }
    }

    /// Adds a connection that has completed its handshake.
    pub(crate) fn add(&self, session: &mut Session, host: IpAddr) {
        let chain = session.peer_chain();
        let (disconnect, disconnected) = oneshot::channel();
        let connection = Connection { chain, host: host.to_canonical(), disconnect, lockout: None };
        if !connection.chain.is_empty() && self.opened.send(connection).is_ok() {
            session.fail_on(disconnected);
        }
    }

    /// The connections that stay open although their CA is no longer trusted.
    pub(crate) fn lockouts(&self) -> Vec<Lockout> {
        self.lockouts.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Connection {
    fn describe_lockout(&self) -> Option<(LockoutCause, String)> {
        let leaf = Certificate::new(self.chain.first()?.clone())?;
        let subject = distinguished_name(leaf.fields().subject());
        Some((LockoutCause::untrusted_issuer_of(&leaf), format!("{subject} at {}", self.host)))
    }
}

async fn run<T>(
    files: Weak<Reloading<T>>,
    verifier_of: VerifierFn<T>,
    mut previous: Arc<Verifier>,
    mut opened: mpsc::UnboundedReceiver<Connection>,
    lockouts: Arc<Mutex<Vec<Lockout>>>,
) {
    let mut authorities = Authorities::default();
    authorities.update(previous.trust.certificates());
    let mut connections: Vec<Connection> = Vec::new();
    let mut is_settled = true;

    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(files) = files.upgrade() else { return };
        let Some(verifier) = verifier_of(&files.reload(&[Part::Authorities, Part::RevocationList]))
        else {
            return;
        };

        // A bundle that is still being written lacks some CAs, so it counts only when it has been
        // read twice.
        let is_unchanged = Arc::ptr_eq(&verifier, &previous);
        let has_news = !is_unchanged || !is_settled;
        if is_unchanged && !is_settled {
            authorities.update(verifier.trust.certificates());
        }
        is_settled = is_unchanged;

        // A new connection may have been verified against earlier files.
        connections.retain(|connection| !connection.disconnect.is_closed());
        let unchecked = if has_news { 0 } else { connections.len() };
        connections.extend(std::iter::from_fn(|| opened.try_recv().ok()));

        // Thousands of connections may share a certificate, and a validation delays handshakes.
        let mut validated = BTreeMap::new();
        let mut depends_on = |cas: &[Certificate], chain: &Vec<X509>| {
            has_issuer_among(cas, chain)
                && !*validated
                    .entry(chain.clone())
                    .or_insert_with(|| verifier.has_trusted_path(chain))
        };
        let is_distrusted = |connection: &mut Connection| {
            let chain = &connection.chain;
            verifier.is_revoked(chain) || depends_on(&authorities.withdrawn, chain)
        };
        let ended = connections
            .extract_if(unchecked.., is_distrusted)
            .filter_map(|ended| ended.disconnect.send(()).ok())
            .count();
        if ended > 0 {
            warn!(
                connections = ended,
                "closing TLS connections: their certificates were revoked, or their CA was removed"
            );
        }

        for connection in &mut connections[unchecked..] {
            let is_locked_out = depends_on(&authorities.retired, &connection.chain);
            connection.lockout = is_locked_out.then(|| connection.describe_lockout()).flatten();
        }
        publish(&connections, &lockouts);

        // Clear the errors from failed candidate paths, so they are not mistaken for connection
        // errors.
        drop(ErrorStack::get());
        previous = verifier;
    }
}

/// Replaces the lockouts, and logs the new ones.
fn publish(connections: &[Connection], lockouts: &Mutex<Vec<Lockout>>) {
    let current =
        Lockout::group(connections.iter().filter_map(|connection| connection.lockout.clone()));
    let previous = std::mem::replace(
        &mut *lockouts.lock().unwrap_or_else(PoisonError::into_inner),
        current.clone(),
    );
    for lockout in current {
        if previous.iter().all(|earlier| earlier.cause != lockout.cause) {
            warn!(
                connections = lockout.count,
                peers = ?lockout.peers,
                "open TLS connections use a CA that is no longer trusted; their peers need a new \
                 certificate to reconnect"
            );
        }
    }
}

fn has_issuer_among(cas: &[Certificate], chain: &[X509]) -> bool {
    cas.iter()
        .any(|ca| chain.iter().any(|sent| *sent == ca.x509 || is_issuer_candidate(&ca.x509, sent)))
}

/// The history of a CA file.
#[derive(Default)]
struct Authorities {
    version: u64,
    /// Each CA, with the version of the file that added it.
    trusted: Vec<(Certificate, u64)>,
    /// The CAs that were removed without a successor.
    withdrawn: Vec<Certificate>,
    /// The CAs that were ever removed in a rotation. Trusting one again, for clients that were
    /// missed, does not turn its next removal into a withdrawal.
    retired: Vec<Certificate>,
}

impl Authorities {
    fn update(&mut self, current: &[Certificate]) {
        self.version += 1;
        let removed: Vec<_> =
            self.trusted.extract_if(.., |(ca, _)| !current.contains(ca)).collect();
        for ca in current {
            if self.trusted.iter().all(|(known, _)| known != ca) {
                self.trusted.push((ca.clone(), self.version));
            }
        }

        let newest = self.trusted.iter().map(|(_, added)| *added).max().unwrap_or_default();
        self.withdrawn.retain(|ca| !current.contains(ca));
        for (ca, added) in removed {
            if !self.retired.contains(&ca) {
                let cas = if added >= newest { &mut self.withdrawn } else { &mut self.retired };
                cas.push(ca);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Issuer;

    #[test]
    fn only_a_ca_without_a_successor_is_withdrawn() {
        let generate = |name| {
            let pem = Issuer::new(name, Duration::from_secs(60)).unwrap().issued.certificate;
            Certificate::new(X509::from_pem(pem.as_bytes()).unwrap()).unwrap()
        };
        let cas = ["a", "b"].map(generate);
        let select = |names: &str| -> Vec<Certificate> {
            names.bytes().map(|name| cas[usize::from(name - b'a')].clone()).collect()
        };

        for (versions, withdrawn) in [
            ("a ab b", ""),
            ("a b", ""),
            ("ab b", "a"),
            ("a ab a", "b"),
            ("ab b ab", ""),
            ("a ab b ab b", ""),
        ] {
            let mut authorities = Authorities::default();
            versions.split(' ').for_each(|names| authorities.update(&select(names)));
            assert!(authorities.withdrawn == select(withdrawn), "{versions}");
        }
    }
}
