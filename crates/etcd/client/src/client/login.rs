//! Logging in: a connection that sends the user's auth token.

use super::member::MemberUrlAndTls;
use super::reach::{ClientError, said};
use crate::args;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal, Write};
use std::ops::Deref;
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status, transport};

/// A connection to a member, with a token if there is one.
pub(super) type Channel = InterceptedService<transport::Channel, Token>;

/// What a member answers while nobody needs to log in.
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// The auth token sent with each request.
#[derive(Clone, Default)]
pub(super) struct Token(Option<MetadataValue<Ascii>>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// The members to contact, and the credentials to log in with.
#[derive(Clone, Default)]
pub(super) struct EndpointsWithCredentials {
    members: Vec<MemberUrlAndTls>,
    /// Name and password.
    login: Option<(String, String)>,
}

impl From<Vec<MemberUrlAndTls>> for EndpointsWithCredentials {
    fn from(members: Vec<MemberUrlAndTls>) -> EndpointsWithCredentials {
        EndpointsWithCredentials { members, login: None }
    }
}

impl Deref for EndpointsWithCredentials {
    type Target = [MemberUrlAndTls];

    fn deref(&self) -> &[MemberUrlAndTls] {
        &self.members
    }
}

impl EndpointsWithCredentials {
    /// Asks for the password, if there is a name without one.
    pub(super) fn new(members: Vec<MemberUrlAndTls>, login: &args::LoginArgs) -> Result<EndpointsWithCredentials, ClientError> {
        let given =
            |secret: &Option<args::Secret>| secret.as_ref().map(|secret| secret.0.clone()).filter(|text| !text.is_empty());
        let login = match (given(&login.user), given(&login.password)) {
            (None, _) => None,
            (Some(name), Some(password)) => Some((name, password)),
            (Some(both), None) => Some(match both.split_once(':') {
                Some((name, password)) => (name.to_owned(), password.to_owned()),
                None => {
                    let password = ask_password("Password: ")?;
                    (both, password)
                }
            }),
        };
        Ok(EndpointsWithCredentials { members, login })
    }

    /// Logs in over a new connection. Where nobody needs to, it goes on without.
    pub(super) async fn log_in(&self, channel: transport::Channel, patience: Duration) -> Result<Channel, Status> {
        let Some((name, password)) = self.login.clone() else {
            return Ok(InterceptedService::new(channel, Token::default()));
        };
        let mut client = AuthClient::new(channel.clone());
        let answer = tokio::time::timeout(patience, client.authenticate(AuthenticateRequest { name, password })).await;
        let token = match answer {
            Ok(Ok(answer)) => {
                let AuthenticateResponse { token, .. } = answer.into_inner();
                Some(token.parse().map_err(|_| Status::internal("the member's token is no text"))?)
            }
            Ok(Err(status)) if status.message() == NOT_ENABLED => None,
            Ok(Err(status)) => return Err(status),
            Err(_) => return Err(Status::unavailable(format!("nobody was logged in within {} ms", patience.as_millis()))),
        };
        Ok(InterceptedService::new(channel, Token(token)))
    }

    /// Like `log_in`, but returns errors as text.
    pub(super) async fn logged_in(
        &self,
        channel: Result<transport::Channel, String>,
        patience: Duration,
    ) -> Result<Channel, String> {
        self.log_in(channel?, patience).await.map_err(|status| said(&status))
    }
}

/// A new password, typed twice, so that a slip is noticed.
pub(super) fn ask_new_password(name: &str, interactive: bool) -> Result<String, ClientError> {
    let is_typed = interactive && io::stdin().is_terminal();
    let password = if is_typed { ask_password(&format!("Password of {name}: "))? } else { read_line()? };
    if password.is_empty() {
        // With an empty one nobody could log in.
        return Err(ClientError::Usage("a password has at least one letter".to_owned()));
    }
    if !is_typed {
        return Ok(password);
    }
    if ask_password(&format!("Type password of {name} again for confirmation: "))? != password {
        return Err(ClientError::Usage("these are two different passwords; try again".to_owned()));
    }
    Ok(password)
}

/// Reads a password. A terminal does not show what is typed.
fn ask_password(question: &str) -> Result<String, ClientError> {
    let input = io::stdin();
    if !input.is_terminal() {
        return read_line();
    }
    let failed = |error: io::Error| ClientError::Usage(format!("cannot ask for the password: {error}; give it with --password"));
    eprint!("{question}");
    io::stderr().flush().map_err(failed)?;
    let before = tcgetattr(&input).map_err(|error| failed(error.into()))?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &silent).map_err(|error| failed(error.into()))?;
    let line = read_line();
    let restored = tcsetattr(&input, OptionalActions::Flush, &before);
    eprintln!();
    restored.map_err(|error| failed(error.into()))?;
    line
}

fn read_line() -> Result<String, ClientError> {
    let mut line = String::new();
    let read = io::stdin().lock().read_line(&mut line);
    read.map_err(|error| ClientError::Usage(format!("cannot read the password from standard input: {error}")))?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
