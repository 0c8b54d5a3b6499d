//! The exchange between a command and a member: a URL query string, and a response in JSON.

use crate::prefixes::ROWS_MAX;
use crate::sampling::WINDOW_SECONDS_MAX;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::{Duration, Instant};

/// The HTTP path for queries.
pub const ROUTE: &str = "/quorate/top";
/// A ZooKeeper session reads this path, followed by the query.
pub const VIRTUAL_NODE: &str = "/zookeeper/quorate/top?";
/// The explanation of ZooKeeper's `NoAuth`.
pub const NOT_AUTHORIZED: &str = "not authorized: authenticate as the super user, or with all permissions on / (if / is open to \
     everyone, also read and admin on every protected node); a path must exist and be readable, \
     like its ancestors";

pub(crate) const DEFAULT_LIMIT: usize = 10;
/// Maximum length of a requested prefix.
const PREFIX_BYTES_MAX: usize = 2048;
/// Range of the interval between polls.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);
/// Maximum time that `top` waits for the first result of a member that keeps responding.
const COMPUTE_WAIT_MAX: Duration = Duration::from_secs(600);
/// Maximum time that a command waits for the rate limit, if an older result exists.
const REFRESH_WAIT_MAX_MS: u64 = 1_500;

/// Selects the type of the result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// A [`crate::SpaceReport`].
    Space,
    /// The same, ranked by the number of keys.
    Count,
    /// A [`crate::LoadReport`].
    Load,
    /// A list of at most one [`crate::Dominant`].
    HugePrefix,
    /// The same for a client.
    NoisyClient,
    /// A list of pairs: a [`health::Lockout`] and its names.
    Lockouts,
}

const SUBJECTS: [(Subject, &str); 6] = [
    (Subject::Space, "space"),
    (Subject::Count, "count"),
    (Subject::Load, "load"),
    (Subject::HugePrefix, "huge-prefix"),
    (Subject::NoisyClient, "noisy-client"),
    (Subject::Lockouts, "lockouts"),
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    pub subject: Subject,
    pub prefix: Vec<u8>,
    pub limit: usize,
    pub window_seconds: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Response<T> {
    /// `None` until the first computation has finished.
    pub result: Option<T>,
    /// Time since the computation began. Zero if the data has not changed since.
    pub age_ms: u64,
    /// Time until the rate limit permits a new computation.
    pub refresh_in_ms: u64,
}

/// An invalid query.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QueryError {
    #[error("invalid parameter \"{pair:.64}\": expected {expected}")]
    InvalidParameter { pair: String, expected: String },
    #[error("the prefix has {length} bytes: shorten it to at most {PREFIX_BYTES_MAX}")]
    PrefixTooLong { length: usize },
}

/// Why a member gave no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PollError<E: fmt::Display> {
    #[error("{0:#}")]
    Send(E),
    #[error("no response within {seconds} s")]
    Timeout { seconds: f64 },
    #[error("invalid response: {0}")]
    InvalidResponse(serde_json::Error),
    #[error("the member is still computing after {seconds} s: repeat the command")]
    StillComputing { seconds: f64 },
}

impl Query {
    pub fn new(subject: Subject) -> Query {
        Query {
            subject,
            prefix: Vec::new(),
            limit: DEFAULT_LIMIT,
            window_seconds: WINDOW_SECONDS_MAX,
        }
    }

    pub fn parse(text: &str) -> Result<Query, QueryError> {
        let mut query = Query::new(Subject::Space);
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let invalid = |expected: &str| QueryError::InvalidParameter {
                pair: pair.to_owned(),
                expected: expected.to_owned(),
            };
            let number = |max: u64| {
                value
                    .parse()
                    .ok()
                    .filter(|number| (1..=max).contains(number))
                    .ok_or_else(|| invalid(&format!("1 to {max}")))
            };
            match name {
                "show" => {
                    let subject = SUBJECTS.iter().find(|(_, known)| *known == value);
                    query.subject = subject
                        .ok_or_else(|| invalid("space, count, load, huge-prefix or noisy-client"))?
                        .0;
                }
                "prefix" => query.prefix = check_prefix(percent_decode_str(value).collect())?,
                "limit" => query.limit = number(ROWS_MAX as u64)? as usize,
                "window" => query.window_seconds = number(WINDOW_SECONDS_MAX)?,
                _ => return Err(invalid("show, prefix, limit or window")),
            }
        }
        Ok(query)
    }
}

pub(crate) fn check_prefix(prefix: Vec<u8>) -> Result<Vec<u8>, QueryError> {
    match prefix.len() {
        ..=PREFIX_BYTES_MAX => Ok(prefix),
        length => Err(QueryError::PrefixTooLong { length }),
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = SUBJECTS
            .iter()
            .find(|(subject, _)| *subject == self.subject)
            .map_or("", |(_, name)| name);
        let prefix = percent_encode(&self.prefix, NON_ALPHANUMERIC);
        write!(
            f,
            "show={subject}&prefix={prefix}&limit={}&window={}",
            self.limit, self.window_seconds
        )
    }
}

impl<T> Response<T> {
    pub(crate) fn current(result: T) -> Response<T> {
        Response { result: Some(result), age_ms: 0, refresh_in_ms: 0 }
    }

    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Response<U> {
        Response {
            result: self.result.map(convert),
            age_ms: self.age_ms,
            refresh_in_ms: self.refresh_in_ms,
        }
    }
}

impl<T: Serialize> Response<T> {
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("a response is valid JSON") + "\n"
    }
}

/// Repeats a query until its result is as recent as the rate limit and `timeout` permit. Returns it
/// with its age in milliseconds.
pub(crate) async fn poll<T: DeserializeOwned, E: fmt::Display>(
    query: &Query,
    timeout: Duration,
    send: &mut impl AsyncFnMut(&Query) -> Result<Vec<u8>, E>,
) -> Result<(T, u64), PollError<E>> {
    let started = Instant::now();
    let seconds = timeout.as_secs_f64();
    let wait_max = match query.subject {
        Subject::Space | Subject::Count | Subject::Load => timeout.max(COMPUTE_WAIT_MAX),
        // The verdict does without the names.
        _ => timeout,
    };
    loop {
        let sent = tokio::time::timeout(timeout, send(query))
            .await
            .map_err(|_| PollError::<E>::Timeout { seconds })?;
        let body = sent.map_err(PollError::Send)?;
        let Response { result, age_ms, refresh_in_ms } =
            serde_json::from_slice(&body).map_err(PollError::<E>::InvalidResponse)?;
        let elapsed = started.elapsed();
        let is_final = u128::from(age_ms) <= elapsed.as_millis()
            || refresh_in_ms > REFRESH_WAIT_MAX_MS
            || query.subject == Subject::HugePrefix;
        match result {
            Some(result) if is_final || elapsed >= timeout => return Ok((result, age_ms)),
            None if elapsed >= wait_max => {
                return Err(PollError::StillComputing { seconds: wait_max.as_secs_f64() });
            }
            _ => tokio::time::sleep(elapsed.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await,
        }
    }
}
