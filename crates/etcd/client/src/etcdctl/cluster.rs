//! Connects to the cluster as etcdctl does: to any member that answers, until the command times out.

use super::arguments::ParsedCommand;
use super::fault::Fault;
use super::password;
use crate::args::TlsArgs;
use crate::client::{MemberUrlAndTls, reach};
use etcd_wire::pb::etcdserverpb::AuthenticateRequest;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use std::error::Error as _;
use std::time::{Duration, Instant};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request, Response, Status, transport};

/// A connection to a member, with a token if the user has logged in.
pub(super) type Channel = InterceptedService<transport::Channel, Token>;

/// How long to wait before all members are tried again.
const PAUSE: Duration = Duration::from_millis(100);
/// What is printed when a command takes too long: scripts look for it.
const TOO_LATE: &str = "context deadline exceeded";
const NO_LOGINS: &str = "etcdserver: authentication is not enabled";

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

/// Whether a request is safe to retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RetrySafety {
    Read,
    Write,
}

#[derive(Clone)]
pub(super) struct EtcdctlClient {
    members: Vec<MemberUrlAndTls>,
    /// Name and password.
    login: Option<(String, String)>,
    dial: Duration,
    command: Duration,
}

impl EtcdctlClient {
    /// Those that the command line names.
    pub(super) fn new(given: &ParsedCommand) -> Result<EtcdctlClient, Fault> {
        Ok(EtcdctlClient { login: login(given)?, ..EtcdctlClient::nobody(given, &endpoints(given))? })
    }

    /// These, without a login.
    fn nobody(given: &ParsedCommand, endpoints: &[String]) -> Result<EtcdctlClient, Fault> {
        let tls = tls(given)?;
        let urls = endpoints.iter().map(|endpoint| url(endpoint, &tls)).collect::<Result<Vec<_>, _>>()?;
        let members = MemberUrlAndTls::all(urls, &tls).map_err(Fault::bad_arguments)?;
        Ok(EtcdctlClient { members, login: None, dial: given.span("dial-timeout"), command: given.span("command-timeout") })
    }

    /// Each endpoint by itself, with the name by which it is printed: those given, or with --cluster those of all members.
    pub(super) async fn each(given: &ParsedCommand) -> Result<Vec<(String, EtcdctlClient)>, Fault> {
        let mut names = endpoints(given);
        if given.is("cluster") {
            let listed = super::member::listed(&EtcdctlClient::nobody(given, &names)?).await;
            let listed = listed
                .map_err(|fault| fault.within(|why| format!("failed to fetch endpoints from etcd cluster member list: {why}")))?;
            names = listed.members.into_iter().flat_map(|member| member.client_ur_ls).collect();
        }
        let login = login(given)?;
        let alone = |name: String| {
            let cluster = EtcdctlClient { login: login.clone(), ..EtcdctlClient::nobody(given, std::slice::from_ref(&name))? };
            Ok((name, cluster))
        };
        names.into_iter().map(alone).collect()
    }

    /// Each of those that the command line names by itself.
    pub(super) fn apart(given: &ParsedCommand) -> Result<Vec<EtcdctlClient>, Fault> {
        let all = EtcdctlClient::new(given)?;
        Ok(all.members.iter().map(|member| EtcdctlClient { members: vec![member.clone()], ..all.clone() }).collect())
    }

    /// Asks one member after the other until one has an answer or the time is over.
    pub(super) async fn ask<T>(
        &self,
        asking: RetrySafety,
        question: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Fault> {
        let deadline = Instant::now() + self.command;
        let left = || deadline.saturating_duration_since(Instant::now());
        loop {
            let mut last = String::new();
            for member in &self.members {
                let url = &member.url;
                let channel = match reach(member, self.dial.min(left())).await {
                    Ok(channel) => channel,
                    Err(why) => {
                        last = format!("{url}: {why}");
                        continue;
                    }
                };
                let late = || Fault::new(format!("{TOO_LATE} ({url} gave no answer)"));
                let channel = match tokio::time::timeout(left(), self.log_in(channel)).await.map_err(|_| late())? {
                    Ok(channel) => channel,
                    Err(status) if status.code() == Code::Unavailable => {
                        last = format!("{url}: {}", status.message());
                        continue;
                    }
                    Err(status) => return Err(Fault::new(said(&status)).bad_connection()),
                };
                match tokio::time::timeout(left(), question(channel)).await.map_err(|_| late())? {
                    Ok(answer) => return Ok(answer.into_inner()),
                    Err(status) if asking == RetrySafety::Read && status.code() == Code::Unavailable => {
                        last = format!("{url}: {}", status.message());
                    }
                    Err(status) => return Err(Fault::new(said(&status))),
                }
            }
            if left() <= PAUSE {
                return Err(Fault::new(format!("{TOO_LATE} ({last})")));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Where nobody needs to log in, it goes on without.
    async fn log_in(&self, channel: transport::Channel) -> Result<Channel, Status> {
        let Some((name, password)) = self.login.clone() else {
            return Ok(InterceptedService::new(channel, Token::default()));
        };
        let token = match AuthClient::new(channel.clone()).authenticate(AuthenticateRequest { name, password }).await {
            Ok(answer) => Some(answer.into_inner().token.parse().map_err(|_| Status::internal("the member's token is no text"))?),
            Err(status) if status.message() == NO_LOGINS => None,
            Err(status) => return Err(status),
        };
        Ok(InterceptedService::new(channel, Token(token)))
    }
}

/// As clientv3 prints it: etcd's own errors bare, others with their code.
fn said(status: &Status) -> String {
    match (status.message(), status.source()) {
        (message, None) if message.starts_with("etcdserver") => message.to_owned(),
        (message, _) => format!("rpc error: code = {:?} desc = {message}", status.code()),
    }
}

pub(super) fn endpoints(given: &ParsedCommand) -> Vec<String> {
    given.text("endpoints").split(',').map(|endpoint| endpoint.trim().to_owned()).collect()
}

/// The certificates that the command line names.
pub(super) fn tls(given: &ParsedCommand) -> Result<TlsArgs, Fault> {
    if given.has("discovery-srv") {
        return Err(Fault::bad_feature("--discovery-srv is not built; name the members with --endpoints"));
    }
    let file = |name: &str| given.has(name).then(|| given.text(name).to_owned());
    Ok(TlsArgs {
        cacert: file("cacert"),
        cert: file("cert"),
        key: file("key"),
        insecure_skip_tls_verify: given.is("insecure-skip-tls-verify"),
        insecure_transport: given.is("insecure-transport"),
    })
}

fn login(given: &ParsedCommand) -> Result<Option<(String, String)>, Fault> {
    let (user, password) = (given.text("user"), given.text("password"));
    Ok(match (user, password, user.split_once(':')) {
        ("", ..) => None,
        (user, "", None) => Some((user.to_owned(), password::ask()?)),
        (_, "", Some((name, password))) => Some((name.to_owned(), password.to_owned())),
        (user, password, _) => Some((user.to_owned(), password.to_owned())),
    })
}

/// An endpoint without a scheme speaks TLS if anything about TLS is given.
fn url(endpoint: &str, tls: &TlsArgs) -> Result<String, Fault> {
    let secure = !tls.insecure_transport || [&tls.cacert, &tls.cert, &tls.key].iter().any(|file| file.is_some());
    let (scheme, address) = endpoint.split_once("://").unwrap_or((if secure { "https" } else { "http" }, endpoint));
    let address = address.trim_end_matches('/');
    let has_port = address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if has_port && matches!(scheme, "http" | "https") {
        return Ok(format!("{scheme}://{address}"));
    }
    Err(Fault::bad_arguments(format!("--endpoints {endpoint:?} is no address; expected host:port, such as 127.0.0.1:2379")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_speaks_tls_if_it_says_so_or_certificates_are_given() {
        let with = TlsArgs { cacert: Some("ca".to_owned()), ..TlsArgs::default() };
        for (endpoint, tls, wanted) in [
            ("a:1", &TlsArgs::default(), "http://a:1"),
            ("a:1", &with, "https://a:1"),
            ("http://a:1/", &with, "http://a:1"),
            ("https://[::1]:2379", &TlsArgs::default(), "https://[::1]:2379"),
        ] {
            assert_eq!(url(endpoint, tls).as_deref(), Ok(wanted));
        }
        assert!(url("localhost", &with).is_err_and(|fault| fault.to_string().contains("expected host:port")));
    }
}
