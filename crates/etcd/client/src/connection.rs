//! Reaching a cluster through whichever of its members answers.

use super::login::{self, EndpointsWithCredentials};
use super::member::MemberUrlAndTls;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{StatusRequest, StatusResponse};
use std::fmt;
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

/// How long a member may take to accept a connection, and again to say how it is, before the next one is asked.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);

/// The same for logging in, which is work on purpose.
const LOGIN_PATIENCE: Duration = Duration::from_secs(3);

/// How long to wait before all members are asked again.
pub(super) const BREATH: Duration = Duration::from_millis(50);

/// A refusal that is over when the election is.
const NO_LEADER: &str = "etcdserver: no leader";

/// Answers may be large; etcd's client sets no bound either.
pub(super) const ANSWER_BYTES_MAX: usize = usize::MAX;

/// Whether a request is safe to retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RetrySafety {
    /// It does not.
    Read,
    /// It could be done twice.
    Write,
}

/// A client error to show to the user.
#[derive(Debug)]
pub(super) enum ClientError {
    /// The command itself was wrong.
    Usage(String),
    /// No member could be asked, or none had an answer; each with its reason.
    Nobody(Vec<(String, String)>),
    /// A member refused, and any other would have, too.
    Refused {
        /// What it said.
        status: Status,
    },
    /// What had begun cannot go on.
    Ended(String),
    /// A member took the write and then there was no answer.
    Uncertain {
        /// Which.
        endpoint: String,
        /// What is known.
        why: String,
    },
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientError::Usage(sentence) | ClientError::Ended(sentence) => f.write_str(sentence),
            ClientError::Refused { status } => write!(f, "{}", status.message()),
            ClientError::Uncertain { endpoint, why } => {
                write!(
                    f,
                    "{endpoint} took the request and did not confirm it ({why}): it may have been done, and may not; look before you repeat it"
                )
            }
            ClientError::Nobody(attempts) => {
                write!(f, "no member answered")?;
                for (endpoint, why) in attempts {
                    write!(f, "\n  {endpoint}: {why}")?;
                }
                if attempts.iter().all(|(_, why)| why.starts_with(REFUSED)) {
                    write!(f, "\nis the cluster running? `quorate dev` starts one here; --endpoints names another")?;
                }
                Ok(())
            }
        }
    }
}

const REFUSED: &str = "nobody listens there";
/// What a member answers that does not know who asks.
const NOBODY: &str = "etcdserver: user name is empty";

/// A connection to a member in the clear.
pub async fn channel(url: &str, patience: Duration) -> Result<Channel, String> {
    reach(&MemberUrlAndTls::plain(url), patience).await
}

/// A connection to a member.
pub async fn reach(member: &MemberUrlAndTls, patience: Duration) -> Result<Channel, String> {
    connect(member, Endpoint::from_shared(member.url.clone()).map_err(|error| error.to_string())?, patience).await
}

/// A connection that may be silent for long, and notices if the member is gone without a word.
pub(super) async fn lasting_channel(member: &MemberUrlAndTls, patience: Duration) -> Result<Channel, String> {
    // etcd's server ends connections that ask more often than every 5 s (embed.DefaultGRPCKeepAliveMinTime).
    let endpoint = Endpoint::from_shared(member.url.clone())
        .map_err(|error| error.to_string())?
        .http2_keep_alive_interval(Duration::from_secs(6))
        .keep_alive_timeout(Duration::from_secs(3))
        .keep_alive_while_idle(true);
    connect(member, endpoint, patience).await
}

async fn connect(member: &MemberUrlAndTls, endpoint: Endpoint, patience: Duration) -> Result<Channel, String> {
    let endpoint = endpoint.connect_timeout(patience);
    match tokio::time::timeout(patience, member.connect(&endpoint, patience)).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(cause(&error)),
        Err(_) => Err(format!("no connection within {} ms", patience.as_millis())),
    }
}

/// How a member is: asks nobody else.
pub async fn status_of(channel: &Channel, patience: Duration) -> Result<StatusResponse, String> {
    status(MaintenanceClient::new(channel.clone()).status(StatusRequest::default()), patience).await
}

/// The same, over a logged-in channel.
pub(super) async fn status_at(channel: &login::Channel, patience: Duration) -> Result<StatusResponse, String> {
    status(MaintenanceClient::new(channel.clone()).status(StatusRequest::default()), patience).await
}

async fn status(
    answer: impl Future<Output = Result<Response<StatusResponse>, Status>>,
    patience: Duration,
) -> Result<StatusResponse, String> {
    match tokio::time::timeout(patience, answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(said(&status)),
        Err(_) => Err(format!("connected, but silent for {} ms", patience.as_millis())),
    }
}

/// Asks one member after the other, and all of them again while an election is on, until one has an answer.
pub(super) async fn ask<T, F>(
    members: EndpointsWithCredentials,
    kind: RetrySafety,
    limit: Duration,
    question: F,
) -> Result<T, ClientError>
where
    F: AsyncFn(login::Channel) -> Result<T, Status>,
{
    let deadline = Instant::now() + limit;
    loop {
        let mut attempts: Vec<(String, String)> = Vec::new();
        let mut electing = false;
        for member in members.iter() {
            let url = &member.url;
            match ask_one(&members, member, kind, deadline, &question).await {
                Ok(answer) => return Ok(answer),
                Err(AttemptError::Final(trouble)) => return Err(trouble),
                Err(AttemptError::Electing(why)) => {
                    electing = true;
                    attempts.push((url.clone(), why));
                }
                Err(AttemptError::Failed(why)) => attempts.push((url.clone(), member.why(why))),
            }
        }
        if !electing || Instant::now() + BREATH >= deadline {
            return Err(ClientError::Nobody(attempts));
        }
        tokio::time::sleep(BREATH).await;
    }
}

/// Why a request to one member failed.
enum AttemptError {
    /// Trying another member would not help.
    Final(ClientError),
    /// It is there, but an election may be on.
    Electing(String),
    /// The next member may know.
    Failed(String),
}

async fn ask_one<T, F>(
    members: &EndpointsWithCredentials,
    member: &MemberUrlAndTls,
    kind: RetrySafety,
    deadline: Instant,
    question: &F,
) -> Result<T, AttemptError>
where
    F: AsyncFn(login::Channel) -> Result<T, Status>,
{
    let left = || deadline.saturating_duration_since(Instant::now());
    // A member that hangs, or has no leader, is found out before it is trusted with the request.
    let channel = reach(member, PATIENCE.min(left())).await.map_err(AttemptError::Failed)?;
    let channel = match members.log_in(channel, LOGIN_PATIENCE.min(left())).await {
        Ok(channel) => channel,
        Err(status) if final_refusal(&status) => return Err(AttemptError::Final(ClientError::Refused { status })),
        // Without a leader nobody is logged in. What was said on this side of the connection, or has no code, does not pass with an election.
        Err(status) if status.code() == Code::Unknown || std::error::Error::source(&status).is_some() => {
            return Err(AttemptError::Failed(said(&status)));
        }
        Err(status) => return Err(AttemptError::Electing(said(&status))),
    };
    let status = status_at(&channel, PATIENCE.min(left())).await.map_err(|why| match why.as_str() {
        NOBODY => AttemptError::Final(ClientError::Ended("this cluster answers only users: log in with --user NAME".to_owned())),
        _ => AttemptError::Failed(why),
    })?;
    if status.leader == 0 {
        return Err(leaderless());
    }
    let uncertain = |why: String| Err(AttemptError::Final(ClientError::Uncertain { endpoint: member.url.clone(), why }));
    match tokio::time::timeout(left(), question(channel)).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(status)) if !may_pass(&status) => Err(AttemptError::Final(ClientError::Refused { status })),
        Ok(Err(status)) if kind == RetrySafety::Write && !surely_not_done(&status) => uncertain(said(&status)),
        Ok(Err(status)) if status.message() == NO_LEADER => Err(leaderless()),
        Ok(Err(status)) => Err(AttemptError::Failed(said(&status))),
        Err(_) if kind == RetrySafety::Write => uncertain("no answer in time".to_owned()),
        Err(_) => Err(AttemptError::Failed("no answer in time".to_owned())),
    }
}

fn leaderless() -> AttemptError {
    AttemptError::Electing("it knows of no leader".to_owned())
}

/// Whether another member, or the same one later, could say something else.
fn may_pass(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::ResourceExhausted
    )
}

/// Whether a member refused, and any other would, too.
pub(super) fn final_refusal(status: &Status) -> bool {
    !may_pass(status)
}

/// Refusals that come before a request is proposed.
fn surely_not_done(status: &Status) -> bool {
    [NO_LEADER, "etcdserver: too many requests", "etcdserver: server stopped", "etcdserver: rpc not supported for learner"]
        .contains(&status.message())
}

/// The error message to show for a failed request.
pub(super) fn said(status: &Status) -> String {
    match (status.message(), std::error::Error::source(status)) {
        // It was made on this side: the connection is lost.
        (_, Some(source)) => cause(source),
        ("", _) => format!("{:?}", status.code()),
        (message, _) => message.to_owned(),
    }
}

/// The innermost reason, in words.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    match innermost.downcast_ref::<std::io::Error>().map(std::io::Error::kind) {
        Some(std::io::ErrorKind::ConnectionRefused) => format!("{REFUSED} (connection refused)"),
        _ => innermost.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refusals_that_come_first_let_a_write_be_repeated() {
        assert!(surely_not_done(&Status::unavailable("etcdserver: no leader")));
        for message in ["etcdserver: request timed out", "etcdserver: leader changed", "transport error"] {
            assert!(!surely_not_done(&Status::unavailable(message)), "{message}");
        }
    }

    #[test]
    fn a_bad_request_is_not_asked_of_the_next_member() {
        assert!(!may_pass(&Status::invalid_argument("etcdserver: key is not provided")));
        assert!(!may_pass(&Status::unimplemented("no")));
        assert!(may_pass(&Status::unavailable("etcdserver: request timed out")));
    }

    #[tokio::test]
    async fn a_dead_cluster_is_said_to_be_dead() {
        // Port 1 of loopback: nobody listens there.
        let members = vec![MemberUrlAndTls::plain("http://127.0.0.1:1")];
        let answer = ask(members.into(), RetrySafety::Read, Duration::from_secs(2), async |_| Ok(())).await;
        let said = answer.expect_err("nobody is there").to_string();
        assert!(said.contains("http://127.0.0.1:1: nobody listens there") && said.contains("quorate dev"), "{said}");
    }
}
