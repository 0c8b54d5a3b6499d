//! `quorate member`.

use super::actions::{OutputAndExitCode, form, urls};
use super::login::Channel;
use super::reach::{ClientError, RetrySafety, ask};
use super::show;
use crate::args;
use crate::args::OutputForm;
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, ResponseHeader,
};
use etcd_wire::url::{Address, Url};
use std::time::{Duration, Instant};
use tonic::Status;

/// What a cluster answers that waits for a member already.
const TOO_MANY: &str = "etcdserver: too many learner members in cluster";

pub(super) async fn perform(action: args::MemberCommand) -> Result<OutputAndExitCode, ClientError> {
    match action {
        args::MemberCommand::List(options) => list(&options).await,
        args::MemberCommand::Add { name, peer_urls, learner, client } => add(&name, peer_urls, learner, &client).await,
        args::MemberCommand::Remove { member, client } => {
            let id = find(&member, &client).await?;
            let answer =
                change(&client, async |channel| ClusterClient::new(channel).member_remove(MemberRemoveRequest { id }).await);
            let answer = answer.await?.into_inner();
            told(&client, format!("Member {id:x} removed from cluster"), answer.header, answer.members)
        }
        args::MemberCommand::Update { member, peer_urls, client } => {
            let id = find(&member, &client).await?;
            let answer = change(&client, async |channel| {
                let request = MemberUpdateRequest { id, peer_ur_ls: peer_urls.clone() };
                ClusterClient::new(channel).member_update(request).await
            });
            let answer = answer.await?.into_inner();
            told(&client, format!("Member {id:x} updated in cluster"), answer.header, answer.members)
        }
        args::MemberCommand::Promote { member, client } => {
            let id = find(&member, &client).await?;
            let answer =
                change(&client, async |channel| ClusterClient::new(channel).member_promote(MemberPromoteRequest { id }).await);
            let answer = answer.await?.into_inner();
            told(&client, format!("Member {id:x} promoted in cluster"), answer.header, answer.members)
        }
    }
}

/// etcd trusts links after five seconds, and says until then that the cluster is unhealthy.
const UNHEALTHY: &str = "etcdserver: unhealthy cluster";
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);

/// Asks for a change, again for as long as the cluster may become healthy by itself.
async fn change<T>(options: &args::ClientArgs, request: impl AsyncFn(Channel) -> Result<T, Status>) -> Result<T, ClientError> {
    let begun = Instant::now();
    loop {
        // Nothing was done: this is no answer that leaves it open.
        let answer = ask(urls(options)?, RetrySafety::Write, options.timeout, async |channel| match request(channel).await {
            Err(status) if status.message() == UNHEALTHY => Ok(None),
            answer => answer.map(Some),
        });
        match answer.await? {
            Some(answer) => return Ok(answer),
            None if begun.elapsed() < PATIENCE => tokio::time::sleep(PAUSE).await,
            None => return Err(ClientError::Refused { status: Status::unavailable(UNHEALTHY) }),
        }
    }
}

/// Adds a member with this peer URL to the cluster at `endpoints`. Blocks.
pub fn add_member(endpoints: Vec<String>, tls: args::TlsArgs, peer_url: String) -> Result<(), String> {
    let options = quietly(endpoints, tls);
    let request = MemberAddRequest { peer_ur_ls: vec![peer_url], is_learner: false };
    block_on(change(&options, async |channel| ClusterClient::new(channel).member_add(request.clone()).await))
}

/// Removes the member of this name from the cluster at `endpoints`. Blocks.
pub fn remove_member(endpoints: Vec<String>, tls: args::TlsArgs, name: String) -> Result<(), String> {
    let options = quietly(endpoints, tls);
    block_on(async {
        let id = find(&name, &options).await?;
        change(&options, async |channel| ClusterClient::new(channel).member_remove(MemberRemoveRequest { id }).await).await
    })
}

pub(super) fn block_on<T>(asking: impl Future<Output = Result<T, ClientError>>) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
    runtime.block_on(asking).map(drop).map_err(|trouble| trouble.to_string())
}

pub(super) fn quietly(endpoints: Vec<String>, tls: args::TlsArgs) -> args::ClientArgs {
    args::ClientArgs { endpoints, output: None, timeout: PATIENCE, tls, login: args::LoginArgs::default() }
}

async fn list(options: &args::ClientArgs) -> Result<OutputAndExitCode, ClientError> {
    let answer = listed(options).await?;
    Ok(OutputAndExitCode::new(match form(options, OutputForm::Table) {
        OutputForm::Simple => show::members_simple(&answer),
        OutputForm::Table => show::members_table(&answer),
        OutputForm::Json => show::members_json(&answer),
    }))
}

async fn add(
    name: &str,
    peer_urls: Vec<String>,
    learner: bool,
    options: &args::ClientArgs,
) -> Result<OutputAndExitCode, ClientError> {
    if let Some(url) = peer_urls.iter().find(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
        return Err(ClientError::Usage(format!("{url:?} is no peer URL; expected http://host:port or https://host:port")));
    }
    if let Some(known) = listed(options).await?.members.iter().find(|known| known.name == name) {
        return Err(ClientError::Usage(format!(
            "member {:x} is called {name} already; choose another name, or remove it first",
            known.id
        )));
    }
    let request = MemberAddRequest { peer_ur_ls: peer_urls, is_learner: learner };
    let answer = change(options, async |channel| ClusterClient::new(channel).member_add(request.clone()).await);
    let answer = answer.await.map_err(|trouble| match trouble {
        ClientError::Refused { status } if status.message() == TOO_MANY => ClientError::Ended(format!(
            "{TOO_MANY}: one member was added and has not caught up yet; start it, or remove it by its id"
        )),
        trouble => trouble,
    })?;
    let answer = answer.into_inner();
    let Some(added) = answer.member else { return Err(ClientError::Ended("the answer does not say who was added".to_owned())) };
    if form(options, OutputForm::Simple) == OutputForm::Json {
        return told(options, String::new(), answer.header, answer.members);
    }
    let cluster = answer.header.map_or(0, |header| header.cluster_id);
    let command = command(name, &added, &answer.members);
    let beside_a_learner = answer.members.iter().any(|member| member.is_learner && member.id != added.id);
    let becomes = match (learner, beside_a_learner) {
        (true, _) => "It is a learner until `quorate member promote`",
        (false, false) => "It votes as soon as it has caught up",
        (false, true) => "Beside a learner, it counts for the quorum from now on: start it soon",
    };
    let text =
        format!("Member {:x} added to cluster {cluster:x}. {becomes}. To start it, on its machine:\n\n{command}\n", added.id);
    Ok(OutputAndExitCode::new(text))
}

/// How a member is started for the first time. Clients are to find it next to the peer port, as is usual.
fn command(name: &str, added: &Member, members: &[Member]) -> String {
    let others = members.iter().filter(|member| member.id != added.id);
    let named = others.flat_map(|member| {
        let name = if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() };
        member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    let own = added.peer_ur_ls.iter().map(|url| format!("{name}={url}"));
    let cluster: Vec<String> = named.chain(own).collect();
    let peers = added.peer_ur_ls.join(",");
    // As the others do it.
    let secure = members.iter().flat_map(|member| &member.client_ur_ls).any(|url| url.starts_with("https://"));
    let scheme = if secure { "https" } else { "http" };
    let certificates = if secure || peers.contains("https://") {
        "\n\nAdd the flags for certificates, as the other members have them: --cert-file, --key-file, --peer-cert-file, …"
    } else {
        ""
    };
    let clients: Vec<String> = added
        .peer_ur_ls
        .iter()
        .filter_map(|url| address(url))
        .map(|(host, port)| format!("{scheme}://{host}:{}", port.saturating_sub(1).max(1)))
        .collect();
    let clients = clients.join(",");
    format!(
        "  quorate etcd --name {name} --data-dir {name} --initial-cluster-state existing \\\n    --initial-cluster {} \\\n    \
         --initial-advertise-peer-urls {peers} --listen-peer-urls {peers} \\\n    --advertise-client-urls {clients} --listen-client-urls {clients}{certificates}",
        cluster.join(",")
    )
}

/// Host and port of a URL; an IPv6 address in its brackets.
fn address(url: &str) -> Option<(String, u16)> {
    match Url::parse(url).ok()?.address() {
        Address::Tcp { host, port } => Some((if host.contains(':') { format!("[{host}]") } else { host.clone() }, *port)),
        _ => None,
    }
}

async fn listed(options: &args::ClientArgs) -> Result<MemberListResponse, ClientError> {
    let answer = ask(urls(options)?, RetrySafety::Read, options.timeout, async |channel| {
        ClusterClient::new(channel).member_list(MemberListRequest { linearizable: true }).await
    });
    Ok(answer.await?.into_inner())
}

/// The id of a member that was given by id or by name.
async fn find(member: &str, options: &args::ClientArgs) -> Result<u64, ClientError> {
    let members = listed(options).await?.members;
    let id = u64::from_str_radix(member, 16).ok();
    let named: Vec<&Member> = members.iter().filter(|known| known.name == member).collect();
    match (id.filter(|&id| members.iter().any(|known| known.id == id)), &named[..]) {
        (Some(id), _) => Ok(id),
        (None, [one]) => Ok(one.id),
        (None, []) => {
            let known = |member: &Member| {
                format!("{:x} ({})", member.id, if member.name.is_empty() { "not started" } else { &member.name })
            };
            let known: Vec<String> = members.iter().map(known).collect();
            let unnamed = members.iter().any(|known| known.name.is_empty());
            let hint = if unnamed { ". A member gets its name when it starts; before, give its id" } else { "" };
            Err(ClientError::Usage(format!("no member has the id or name {member:?}; there are {}{hint}", known.join(", "))))
        }
        (None, _) => Err(ClientError::Usage(format!(
            "several members are called {member:?}; give the id, as `quorate member list` prints it"
        ))),
    }
}

fn told(
    options: &args::ClientArgs,
    what: String,
    header: Option<ResponseHeader>,
    members: Vec<Member>,
) -> Result<OutputAndExitCode, ClientError> {
    let cluster = header.as_ref().map_or(0, |header| header.cluster_id);
    Ok(OutputAndExitCode::new(match form(options, OutputForm::Simple) {
        OutputForm::Json => show::members_json(&MemberListResponse { header, members }),
        OutputForm::Simple | OutputForm::Table => format!("{what} {cluster:x}\n"),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str, peer: &str, client: &str) -> Member {
        let urls = |url: &str| if url.is_empty() { Vec::new() } else { vec![url.to_owned()] };
        Member { id, name: name.to_owned(), peer_ur_ls: urls(peer), client_ur_ls: urls(client), is_learner: false }
    }

    #[test]
    fn the_command_for_a_new_member_names_all_and_finds_it_a_port() {
        let added = member(3, "", "http://[::1]:2580", "");
        let members = [member(1, "m1", "http://a:2380", "http://a:2379"), member(2, "", "http://b:2480", ""), added.clone()];
        let command = command("m3", &added, &members);
        assert!(command.contains("--initial-cluster m1=http://a:2380,2=http://b:2480,m3=http://[::1]:2580 "), "{command}");
        assert!(command.contains("--listen-client-urls http://[::1]:2579"), "{command}");
    }
}
