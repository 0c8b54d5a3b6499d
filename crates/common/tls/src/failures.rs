//! The hosts whose handshakes keep failing.
//!
//! A scanner or a mistyped command fails for a moment, whereas a client that is locked out retries.
//! A success clears nothing, because several clients can share a host.

use super::error::Rejection;
use super::explain::{ProtocolError, ProtocolErrorKind};
use super::lockout::{Lockout, LockoutCause};
use openssl_sys as codes;
use std::collections::BTreeMap;
use std::io::{Error, ErrorKind};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tracing::warn;

/// Time within which further failures belong to the same attempt.
const ATTEMPT_DURATION: Duration = Duration::from_secs(1);
/// Minimum number of attempts, and minimum time from the first to the last, of a lockout.
const ATTEMPTS_MIN: u32 = 5;
const DURATION_MIN: Duration = Duration::from_secs(10);
/// The pause that ends a streak, in retry intervals. gRPC's interval grows by at most 2.4 times.
const PAUSE_INTERVALS: u32 = 3;
/// Range of that pause. gRPC retries at least every 144 seconds.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(180);
const STREAKS_MAX: usize = 1024;

/// A host, and the reason for its failures.
type Key = (IpAddr, &'static str);

/// The recent failures of one acceptor. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct HandshakeFailures(Arc<Mutex<BTreeMap<Key, Streak>>>);

struct Streak {
    first: Instant,
    last: Instant,
    attempts: u32,
    /// The longest recent interval between attempts.
    interval: Option<Duration>,
}

impl HandshakeFailures {
    /// Records the failure of a handshake that began with these bytes.
    pub(crate) fn record(
        &self,
        host: IpAddr,
        header: &[u8],
        rejection: Option<&Rejection>,
        error: &Error,
    ) {
        // Health checks send nothing, plaintext, or the hello of SSL 3.0 (RFC 8446 §5.1).
        if matches!(header, [22, 3, 1..=4])
            && let Some(reason) = reason(rejection, error)
            && self.record_at(Instant::now(), (host.to_canonical(), reason))
        {
            warn!(%host, %error, "TLS handshakes from this host keep failing");
        }
    }

    pub(crate) fn lockouts(&self) -> Vec<Lockout> {
        self.lockouts_at(Instant::now())
    }

    /// Returns whether this failure starts a lockout.
    fn record_at(&self, now: Instant, key: Key) -> bool {
        let mut streaks = self.streaks();
        if let Some(streak) = streaks.get_mut(&key).filter(|streak| !streak.has_ended(now)) {
            let was_lockout = streak.is_lockout();
            streak.extend(now);
            return streak.is_lockout() && !was_lockout;
        }

        // A scan from many hosts must not displace a client that retries.
        if streaks.len() >= STREAKS_MAX
            && let Some((&weakest, _)) =
                streaks.iter().min_by_key(|(_, streak)| (!streak.has_ended(now), streak.attempts))
        {
            streaks.remove(&weakest);
        }
        streaks.insert(key, Streak { first: now, last: now, attempts: 1, interval: None });
        false
    }

    fn lockouts_at(&self, now: Instant) -> Vec<Lockout> {
        let streaks = self.streaks();
        let current =
            streaks.iter().filter(|(_, streak)| streak.is_lockout() && !streak.has_ended(now));
        Lockout::group(
            current.map(|((host, reason), _)| (LockoutCause::Handshakes(reason), host.to_string())),
        )
    }

    fn streaks(&self) -> MutexGuard<'_, BTreeMap<Key, Streak>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Streak {
    fn extend(&mut self, now: Instant) {
        let interval = now - self.last;
        if interval >= ATTEMPT_DURATION {
            self.interval = Some(interval.max(self.interval.unwrap_or_default() / 2));
            self.attempts = self.attempts.saturating_add(1);
            self.last = now;
        }
    }

    fn is_lockout(&self) -> bool {
        self.attempts >= ATTEMPTS_MIN && self.last - self.first >= DURATION_MIN
    }

    fn has_ended(&self, now: Instant) -> bool {
        let pause = self.interval.map_or(PAUSE_MAX, |interval| interval * PAUSE_INTERVALS);
        now - self.last > pause.clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

/// The reason and the remedy, without anything that the client has sent. `None` for a reset or a
/// timeout, which health checks and overload cause too.
fn reason(rejection: Option<&Rejection>, error: &Error) -> Option<&'static str> {
    const ABORTED: &str = "the clients abort, as when they reject the server's certificate; check \
         their trusted CAs, and the host name that they use";
    let protocol = error.get_ref().and_then(|cause| cause.downcast_ref::<ProtocolError>());
    Some(match (rejection.map(|rejection| rejection.code), protocol.map(|error| error.kind)) {
        (Some(codes::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY), _) => {
            "the CA of the clients' certificate is not trusted; trust it, or replace the certificate"
        }
        (Some(codes::X509_V_ERR_CERT_HAS_EXPIRED), _) => {
            "the clients' certificate has expired or is not yet valid; renew it"
        }
        (Some(_), _) => "the clients' certificate is revoked, invalid or not allowed; replace it",
        (None, Some(ProtocolErrorKind::NoCertificate)) => {
            "the clients present no certificate; give them one from a trusted CA"
        }
        (None, Some(ProtocolErrorKind::Alert)) => ABORTED,
        (None, Some(ProtocolErrorKind::Other)) => {
            "the negotiation fails; compare the TLS versions and cipher suites, and see the log"
        }
        (None, None) if error.kind() == ErrorKind::UnexpectedEof => ABORTED,
        (None, None) => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const KEY: Key = (IpAddr::V4(Ipv4Addr::LOCALHOST), "reason");

    /// Whether failures at these times are a lockout at `now`, all in seconds.
    fn is_lockout(times: impl IntoIterator<Item = f64>, now: f64) -> bool {
        let start = Instant::now();
        let failures = HandshakeFailures::default();
        for time in times {
            failures.record_at(start + Duration::from_secs_f64(time), KEY);
        }
        !failures.lockouts_at(start + Duration::from_secs_f64(now)).is_empty()
    }

    #[test]
    fn stray_attempts_and_bursts_are_no_lockout() {
        assert!(!is_lockout([0.0], 1.0));
        assert!(!is_lockout([0.0, 20.0, 40.0], 41.0));
        assert!(!is_lockout((0..800).map(|attempt| f64::from(attempt) / 100.0), 8.0));
    }

    #[test]
    fn lockout_ends_when_the_retries_stop() {
        let retries = || (0..=20).map(f64::from);
        assert!(is_lockout(retries(), 29.0));
        assert!(!is_lockout(retries(), 31.0));
        assert!(!is_lockout(retries().chain([60.0]), 61.0), "one more attempt starts anew");
    }

    #[test]
    fn lockout_lasts_through_the_backoff_of_grpc() {
        let mut times = vec![0.0];
        for attempt in 0..20 {
            let jitter = if attempt % 2 == 0 { 1.2 } else { 0.8 };
            let next = times[times.len() - 1] + 1.6_f64.powi(attempt).min(120.0) * jitter;
            assert!(attempt < 6 || is_lockout(times.clone(), next), "before attempt {attempt}");
            times.push(next);
        }
        assert!(!is_lockout(times.clone(), times[20] + 181.0));
    }

    #[test]
    fn many_hosts_displace_no_lockout() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let failures = HandshakeFailures::default();
        assert_eq!((0..=20).filter(|second| failures.record_at(at(*second), KEY)).count(), 1);
        for host in 0..1100 {
            failures.record_at(at(21), (Ipv4Addr::from_bits(host).into(), "reason"));
        }
        assert_eq!(failures.streaks().len(), STREAKS_MAX);
        assert_eq!(Vec::from_iter(&failures.lockouts_at(at(22))[0].peers), ["127.0.0.1"]);
    }

    #[test]
    fn health_checks_are_not_recorded() {
        let failures = HandshakeFailures::default();
        let record = |header: &[u8], kind: ErrorKind| {
            failures.record(KEY.0, header, None, &kind.into());
            failures.streaks().len()
        };
        for header in [&b""[..], b"GET", b"ruo", &[22, 3, 0]] {
            assert_eq!(record(header, ErrorKind::UnexpectedEof), 0, "{header:?}");
        }
        assert_eq!(record(&[22, 3, 1], ErrorKind::ConnectionReset), 0);
        assert_eq!(record(&[22, 3, 1], ErrorKind::UnexpectedEof), 1);
    }
}
