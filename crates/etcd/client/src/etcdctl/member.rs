//! `member`.

use super::arguments::ParsedCommand;
use super::cluster::{EtcdctlClient, RetrySafety};
use super::commands::CommandKind;
use super::fault::Fault;
use super::print::{OutputFormat, Printer, fields, table, text};
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest,
};

pub(super) async fn listed(cluster: &EtcdctlClient) -> Result<MemberListResponse, Fault> {
    let request = MemberListRequest { linearizable: true };
    cluster.ask(RetrySafety::Read, async |channel| ClusterClient::new(channel).member_list(request).await).await
}

pub(super) async fn list(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let answer = listed(&EtcdctlClient::new(given)?).await?;
    let rows: Vec<Vec<String>> = answer.members.iter().map(row).collect();
    match printer.form {
        OutputFormat::Simple => Ok(rows.iter().map(|row| row.join(", ") + "\n").collect::<String>().into_bytes()),
        OutputFormat::Table => {
            Ok(table(&["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"], &rows).into_bytes())
        }
        OutputFormat::Fields => {
            Ok((fields::header(answer.header.as_ref()) + &answer.members.iter().map(in_fields).collect::<String>()).into_bytes())
        }
        OutputFormat::Json if printer.hex => Ok(in_hex(&answer).into_bytes()),
        _ => printer.message("etcdserverpb.MemberListResponse", &answer),
    }
}

fn row(member: &Member) -> Vec<String> {
    vec![
        format!("{:x}", member.id),
        if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
        member.name.clone(),
        member.peer_ur_ls.join(","),
        member.client_ur_ls.join(","),
        member.is_learner.to_string(),
    ]
}

fn in_fields(member: &Member) -> String {
    let urls = |name: &str, urls: &[String]| urls.iter().map(|url| fields::text(name, url)).collect::<String>();
    [
        fields::plain("ID", member.id),
        fields::text("Name", &member.name),
        urls("PeerURL", &member.peer_ur_ls),
        urls("ClientURL", &member.client_ur_ls),
        fields::plain("IsLearner", member.is_learner),
        "\n".to_owned(),
    ]
    .concat()
}

/// JSON in which ids look as they do everywhere else.
fn in_hex(answer: &MemberListResponse) -> String {
    let header = answer.header.unwrap_or_default();
    let urls = |urls: &[String]| format!("[{}]", urls.iter().map(|url| text(url)).collect::<Vec<_>>().join(","));
    let member = |member: &Member| {
        let (peers, clients) = (urls(&member.peer_ur_ls), urls(&member.client_ur_ls));
        format!("{{\"ID\":\"{:x}\",\"name\":{},\"peerURLs\":{peers},\"clientURLS\":{clients}}}", member.id, text(&member.name))
    };
    let members: Vec<String> = answer.members.iter().map(member).collect();
    format!(
        "{{\"header\":{{\"cluster_id\":\"{:x}\",\"member_id\":\"{:x}\",\"raft_term\":{}}},\"members\":[{}]}}\n",
        header.cluster_id,
        header.member_id,
        header.raft_term,
        members.join(",")
    )
}

/// Prints the variables that start the new member, as etcd's documentation uses them.
pub(super) async fn add(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let name = match &given.words[..] {
        [name] => name,
        [] => return Err(Fault::bad_arguments("member name not provided")),
        words => {
            let urls = words.iter().filter(|word| word.to_lowercase().starts_with("http"));
            let meant: String = urls.map(|url| format!(", did you mean --peer-urls={url}")).collect();
            return Err(Fault::bad_arguments(format!("too many arguments{meant}")));
        }
    };
    let request = MemberAddRequest { peer_ur_ls: peer_urls(given)?, is_learner: given.is("learner") };
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Write, async |channel| ClusterClient::new(channel).member_add(request.clone()).await);
    let answer = answer.await?;
    match printer.form {
        OutputFormat::Simple => Ok(added(name, given.text("peer-urls"), &answer).into_bytes()),
        _ => printer.message("etcdserverpb.MemberAddResponse", &answer),
    }
}

fn added(name: &str, urls: &str, answer: &MemberAddResponse) -> String {
    let id = answer.member.as_ref().map_or(0, |member| member.id);
    let named = answer.members.iter().flat_map(|member| {
        let name = if member.id == id { name } else { &member.name };
        member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    let cluster = answer.header.map_or(0, |header| header.cluster_id);
    format!(
        "Member {id:16x} added to cluster {cluster:16x}\n\nETCD_NAME=\"{name}\"\nETCD_INITIAL_CLUSTER=\"{}\"\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS=\"{urls}\"\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        named.collect::<Vec<_>>().join(",")
    )
}

fn peer_urls(given: &ParsedCommand) -> Result<Vec<String>, Fault> {
    match given.text("peer-urls") {
        "" => Err(Fault::bad_arguments("member peer urls not provided")),
        urls => Ok(urls.split(',').map(str::to_owned).collect()),
    }
}

/// A member's id, in hexadecimal.
pub(super) fn member_id(text: &str) -> Result<u64, Fault> {
    let expected = || format!("bad member ID arg ({text:?} is no hexadecimal number), expecting ID in Hex");
    u64::from_str_radix(text, 16).map_err(|_| Fault::bad_arguments(expected()))
}

/// `remove`, `update` and `promote`.
pub(super) async fn change(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let [id] = &given.words[..] else { return Err(Fault::bad_arguments("member ID is not provided")) };
    let id = member_id(id)?;
    let peer_ur_ls = if given.verb == CommandKind::MemberUpdate { peer_urls(given)? } else { Vec::new() };
    let cluster = EtcdctlClient::new(given)?;
    let (header, what, json) = match given.verb {
        CommandKind::MemberRemove => {
            let question = async |channel| ClusterClient::new(channel).member_remove(MemberRemoveRequest { id }).await;
            let answer = cluster.ask(RetrySafety::Write, question).await?;
            (answer.header, "removed from", printer.message("etcdserverpb.MemberRemoveResponse", &answer))
        }
        CommandKind::MemberUpdate => {
            let request = MemberUpdateRequest { id, peer_ur_ls };
            let question = async |channel| ClusterClient::new(channel).member_update(request.clone()).await;
            let answer = cluster.ask(RetrySafety::Write, question).await?;
            (answer.header, "updated in", printer.message("etcdserverpb.MemberUpdateResponse", &answer))
        }
        _ => {
            let question = async |channel| ClusterClient::new(channel).member_promote(MemberPromoteRequest { id }).await;
            let answer = cluster.ask(RetrySafety::Write, question).await?;
            (answer.header, "promoted in", printer.message("etcdserverpb.MemberPromoteResponse", &answer))
        }
    };
    match printer.form {
        OutputFormat::Simple => {
            let cluster = header.map_or(0, |header| header.cluster_id);
            Ok(format!("Member {id:16x} {what} cluster {cluster:16x}\n").into_bytes())
        }
        _ => json,
    }
}
