//! Warns about local certificates that have expired or expire soon.

use super::certificate::{Certificate, date, is_issuer_candidate};
use super::error::TlsSetupError;
use super::material::LoadedTlsFiles;
use super::settings::Settings;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::warn;
use x509_parser::prelude::{ASN1Time, Validity};

const WARNING_SECONDS: i64 = 14 * 24 * 3600;
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between reads on demand. Decrypting a key store is expensive.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(3);
const REPEAT_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Tracks the expiry of the local certificates.
#[derive(Clone, Debug)]
pub struct ExpiryMonitor(Arc<Monitored>);

#[derive(Debug)]
struct Monitored {
    settings: Settings,
    expires_at: AtomicI64,
    /// The time of the last read on demand, and the CA's expiry.
    last_read: Mutex<(Option<Instant>, Option<i64>)>,
}

impl ExpiryMonitor {
    /// Returns the monitor and its task, which ends after the monitor is dropped. The task reads files.
    pub(crate) fn new(settings: Settings) -> Result<(ExpiryMonitor, impl Future<Output = ()> + Send), TlsSetupError> {
        let initial = validities(&settings)?;
        let expires_at = AtomicI64::new(earliest_expiry(&initial));
        let monitor = ExpiryMonitor(Arc::new(Monitored { settings, expires_at, last_read: Mutex::default() }));
        let shared = Arc::downgrade(&monitor.0);
        // The initial warnings are logged with the configuration warnings.
        let (mut logged, mut logged_at) = (warnings(&initial), Instant::now());
        let task = async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let Some(monitored) = shared.upgrade() else { return };
                // Invalid files do not replace the certificates in use.
                let Ok(current) = validities(&monitored.settings) else { continue };
                monitored.expires_at.store(earliest_expiry(&current), Ordering::Relaxed);
                let current_warnings = warnings(&current);
                if current_warnings != logged || logged_at.elapsed() >= REPEAT_INTERVAL {
                    current_warnings.iter().for_each(|warning| warn!("{warning}"));
                    (logged, logged_at) = (current_warnings, Instant::now());
                }
            }
        };
        Ok((monitor, task))
    }

    /// The earliest certificate expiry, as a Unix timestamp in seconds.
    pub fn expires_at(&self) -> i64 {
        self.0.expires_at.load(Ordering::Relaxed)
    }

    /// Returns the expiry of the local certificates and of the configured CA. Blocks, because it rereads the files.
    pub fn current(&self) -> (Option<i64>, Option<i64>) {
        let Monitored { settings, expires_at, last_read } = &*self.0;
        let (read_at, ca) = &mut *last_read.lock().unwrap_or_else(PoisonError::into_inner);
        if read_at.is_none_or(|at| at.elapsed() >= READ_INTERVAL_MIN) {
            if let Ok(current) = validities(settings) {
                expires_at.store(earliest_expiry(&current), Ordering::Relaxed);
            }
            (*read_at, *ca) = (Some(Instant::now()), ca_expiry(settings).or(*ca));
        }
        (settings.identity.is_some().then(|| self.expires_at()), *ca)
    }
}

/// Returns a warning for each local certificate that is not currently valid or expires within 14 days. Unreadable files produce
/// no warning.
pub fn expiry_warnings(settings: &Settings) -> Vec<String> {
    warnings(&validities(settings).unwrap_or_default())
}

/// For each local certificate file, the period in which its entire chain is valid.
fn validities(settings: &Settings) -> Result<Vec<(PathBuf, Validity)>, TlsSetupError> {
    let mut all = Vec::new();
    for paths in settings.identity.iter().chain(&settings.client_identity) {
        let chain =
            LoadedTlsFiles::read(settings, Some(paths), None, None)?.identity()?.into_iter().flat_map(|identity| identity.chain);
        let common = chain.map(|certificate| certificate.fields().validity().clone()).reduce(|one, other| Validity {
            not_before: one.not_before.max(other.not_before),
            not_after: one.not_after.min(other.not_after),
        });
        all.extend(common.map(|validity| (paths.certificate.clone(), validity)));
    }
    Ok(all)
}

/// The first expiry among the trusted CAs above the local certificate. If there are none, the last expiry of any trusted CA.
/// A bundle keeps the old CA during a rotation, so the other CAs are ignored.
fn ca_expiry(settings: &Settings) -> Option<i64> {
    let files = LoadedTlsFiles::read(settings, settings.identity.as_ref(), Some(settings.ca_file.clone()?), None).ok()?;
    let (trusted, identity) = (files.ca_file.as_ref()?.trusted().ok()?, files.identity().ok()??);
    let expiry = |certificate: &Certificate| certificate.fields().validity().not_after.timestamp();
    let issuer =
        |child: &Certificate| trusted.iter().filter(|ca| is_issuer_candidate(&ca.x509, &child.x509)).max_by_key(|ca| expiry(ca));
    let issuers = std::iter::successors(identity.chain.iter().find_map(issuer), |ca| issuer(ca)).take(trusted.len());
    issuers.map(expiry).min().or_else(|| trusted.iter().map(expiry).max())
}

fn earliest_expiry(validities: &[(PathBuf, Validity)]) -> i64 {
    validities.iter().map(|(_, validity)| validity.not_after.timestamp()).min().unwrap_or_default()
}

fn warnings(validities: &[(PathBuf, Validity)]) -> Vec<String> {
    let now = ASN1Time::now();
    let warning = |(path, Validity { not_before, not_after }): &(PathBuf, Validity)| {
        let problem = if *not_after < now {
            format!("expired on {}, so peers will reject it; renew it", date(*not_after))
        } else if *not_before > now {
            format!("is not valid before {}, so peers will reject it; check the clock", date(*not_before))
        } else if not_after.timestamp() - now.timestamp() < WARNING_SECONDS {
            format!("expires on {}; renew it", date(*not_after))
        } else {
            return None;
        };
        Some(format!("a certificate in {} {problem}", path.display()))
    };
    validities.iter().filter_map(warning).collect()
}
