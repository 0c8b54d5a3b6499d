//! Reports on the certificates in use: when they expire, which of their files cannot be
//! reloaded, and which peers they lock out.

use super::context::ServerContext;
use super::disconnect::OpenConnections;
use super::error::TlsSetupError;
use super::failures::HandshakeFailures;
use super::lockout::Lockout;
use super::material::{LoadedTlsFiles, Part, TlsPaths};
use super::reload::Reloading;
use super::settings::{CertificateAndKeyPaths, Settings};
use super::validity::ChainValidity;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::warn;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between reads on demand. Decrypting a key store is expensive.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(3);
const REPEAT_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Tracks the expiry of the local certificates that are in use.
#[derive(Clone)]
pub struct ExpiryMonitor(Arc<Monitored>);

struct Monitored {
    server: Arc<Reloading<ServerContext>>,
    /// The separate certificate that is presented to servers.
    client: Option<Reloading<ChainValidity>>,
    /// The time of the last read on demand.
    read_at: Mutex<Option<Instant>>,
    failures: HandshakeFailures,
    connections: OpenConnections,
}

impl ExpiryMonitor {
    /// Returns the monitor and its task, which ends after the monitor is dropped. The task reads
    /// files.
    pub(crate) fn new(
        server: Arc<Reloading<ServerContext>>,
        failures: HandshakeFailures,
        connections: OpenConnections,
    ) -> Result<(ExpiryMonitor, impl Future<Output = ()> + Send), TlsSetupError> {
        let settings = server.settings();
        let client = settings.client_identity.is_some().then(|| {
            Reloading::new(
                settings.clone(),
                |settings| only(settings.client_identity.as_ref()),
                |_, files| ChainValidity::of(files),
            )
        });
        let monitor = ExpiryMonitor(Arc::new(Monitored {
            client: client.transpose()?,
            server,
            read_at: Mutex::default(),
            failures,
            connections,
        }));
        let shared = Arc::downgrade(&monitor.0);
        // The initial warnings are logged with the configuration warnings.
        let mut logged = monitor.0.warnings();
        let mut logged_at = Instant::now();
        let task = async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let Some(monitored) = shared.upgrade() else { return };
                monitored.reload();
                let warnings = monitored.warnings();
                if warnings != logged || logged_at.elapsed() >= REPEAT_INTERVAL {
                    warnings.iter().for_each(|warning| warn!("{warning}"));
                    logged = warnings;
                    logged_at = Instant::now();
                }
            }
        };
        Ok((monitor, task))
    }

    /// The earliest certificate expiry, as a Unix timestamp in seconds.
    pub fn expires_at(&self) -> i64 {
        self.0.validities().map(|validity| validity.not_after.timestamp()).min().unwrap_or_default()
    }

    /// Returns the expiry of the local certificates and of the configured CA. Blocks, because it
    /// reloads the files.
    pub fn current(&self) -> (Option<i64>, Option<i64>) {
        let mut read_at = self.0.read_at.lock().unwrap_or_else(PoisonError::into_inner);
        if read_at.is_none_or(|at| at.elapsed() >= READ_INTERVAL_MIN) {
            self.0.reload();
            *read_at = Some(Instant::now());
        }
        (Some(self.expires_at()), self.0.server.in_use().validity.ca_expiry)
    }

    /// Names the files that the last reload could not use, such as "trusted CAs".
    pub fn unusable_files(&self) -> Vec<&'static str> {
        let parts =
            self.0.client.iter().flat_map(Reloading::unusable).chain(self.0.server.unusable());
        parts.collect::<BTreeSet<_>>().into_iter().map(Part::name).collect()
    }

    /// The peers that cannot connect to the acceptor, or could not connect again.
    pub fn lockouts(&self) -> Vec<Lockout> {
        [self.0.failures.lockouts(), self.0.connections.lockouts()].concat()
    }

    /// Identifies the CAs of the local certificates.
    pub fn issuer_ids(&self) -> Vec<String> {
        self.0.validities().map(|validity| validity.issuer_id).collect()
    }
}

impl fmt::Debug for ExpiryMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ExpiryMonitor").field(&self.expires_at()).finish()
    }
}

impl Monitored {
    fn reload(&self) {
        self.server.get();
        self.client.iter().for_each(|client| drop(client.get()));
    }

    fn validities(&self) -> impl Iterator<Item = ChainValidity> {
        let client = self.client.as_ref().map(|client| ChainValidity::clone(&client.in_use()));
        [self.server.in_use().validity.clone()].into_iter().chain(client)
    }

    fn warnings(&self) -> Vec<String> {
        self.validities().filter_map(|validity| validity.warning()).collect()
    }
}

/// Returns a warning for each local certificate that is not currently valid or expires within 14
/// days. Unreadable files produce no warning.
pub fn expiry_warnings(settings: &Settings) -> Vec<String> {
    let warning = |paths| {
        ChainValidity::of(&LoadedTlsFiles::read(settings, &only(Some(paths)), Part::KeyPair).ok()?)
            .ok()?
            .warning()
    };
    settings.identity.iter().chain(&settings.client_identity).filter_map(warning).collect()
}

fn only(identity: Option<&CertificateAndKeyPaths>) -> TlsPaths<'_> {
    TlsPaths { identity, ca_file: None, crl_file: None }
}
