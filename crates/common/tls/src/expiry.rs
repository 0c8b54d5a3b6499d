//! Warns about local certificates that have expired or expire soon.

use super::certificate::date;
use super::error::TlsSetupError;
use super::material::LoadedTlsFiles;
use super::settings::Settings;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::warn;
use x509_parser::prelude::{ASN1Time, Validity};

const WARNING_SECONDS: i64 = 14 * 24 * 3600;
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const REPEAT_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Tracks the expiry of the local certificates.
#[derive(Clone, Debug)]
pub struct ExpiryMonitor(Arc<AtomicI64>);

impl ExpiryMonitor {
    /// Returns the monitor and its task, which ends after the monitor is dropped. The task reads files.
    pub(crate) fn new(settings: Settings) -> Result<(ExpiryMonitor, impl Future<Output = ()> + Send), TlsSetupError> {
        let initial = validities(&settings)?;
        let monitor = ExpiryMonitor(Arc::new(AtomicI64::new(earliest_expiry(&initial))));
        let shared = Arc::downgrade(&monitor.0);
        // The initial warnings are logged with the configuration warnings.
        let (mut logged, mut logged_at) = (warnings(&initial), Instant::now());
        let task = async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let Some(expiry) = shared.upgrade() else { return };
                // Invalid files do not replace the certificates in use.
                let Ok(current) = validities(&settings) else { continue };
                expiry.store(earliest_expiry(&current), Ordering::Relaxed);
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
        self.0.load(Ordering::Relaxed)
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
