//! The client's commands.

use super::keys::{range_end, start};
use super::login::EndpointsWithCredentials;
use super::reach::{ANSWER_BYTES_MAX, ClientError, RetrySafety, ask, reach, status_at};
use super::{auth, endpoints, lease, members, show, snapshot, txn, watch};
use crate::args;
use crate::args::OutputForm;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_wire::pb::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, StatusResponse};
use std::io::Read;
use std::process::ExitCode;
use std::time::Duration;

/// The command to run, with its arguments.
pub enum EtcdClientCommand {
    Get(args::GetArgs),
    Put(args::PutArgs),
    Del(args::DelArgs),
    Watch(args::WatchArgs),
    Lease(args::LeaseCommand),
    Compact(args::CompactArgs),
    Txn(args::TxnArgs),
    Save(args::SnapshotSaveArgs),
    Status(args::ClientArgs),
    Member(args::MemberCommand),
    Auth(args::AuthCommand),
    User(args::UserCommand),
    Role(args::RoleCommand),
}

/// The output and exit code of a command.
pub(super) struct OutputAndExitCode {
    /// For standard output.
    pub(super) text: String,
    /// A sentence for standard error.
    pub(super) note: Option<String>,
    /// How the process ends.
    pub(super) code: ExitCode,
}

impl OutputAndExitCode {
    pub(super) fn new(text: String) -> OutputAndExitCode {
        OutputAndExitCode { text, note: None, code: ExitCode::SUCCESS }
    }
}

pub(super) async fn perform(action: EtcdClientCommand) -> Result<OutputAndExitCode, ClientError> {
    match action {
        EtcdClientCommand::Get(options) => get(options).await,
        EtcdClientCommand::Put(options) => put(options).await,
        EtcdClientCommand::Del(options) => del(options).await,
        EtcdClientCommand::Watch(options) => watch::watch(&options).await,
        EtcdClientCommand::Lease(action) => lease::perform(action).await,
        EtcdClientCommand::Compact(options) => compact(&options).await,
        EtcdClientCommand::Txn(options) => txn::txn(&options).await,
        EtcdClientCommand::Save(options) => snapshot::save(&options).await,
        EtcdClientCommand::Status(options) => status(&options).await,
        EtcdClientCommand::Member(action) => members::perform(action).await,
        EtcdClientCommand::Auth(action) => auth::auth(action).await,
        EtcdClientCommand::User(action) => auth::user(action).await,
        EtcdClientCommand::Role(action) => auth::role(action).await,
    }
}

async fn get(options: args::GetArgs) -> Result<OutputAndExitCode, ClientError> {
    let request = range_request(&options);
    let answer = ask(urls(&options.client)?, RetrySafety::Read, options.client.timeout, async |channel| {
        let mut client = KvClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        client.range(request.clone()).await
    });
    let answer = answer.await?.into_inner();
    let note = (answer.count == 0 && !options.count_only).then(|| match &options.keys {
        keys if keys.prefix => format!("no key begins with {:?}", keys.key),
        keys if keys.range_end.is_some() || keys.from_key => "no key is in that range".to_owned(),
        keys => format!("there is no key {:?}", keys.key),
    });
    let text = match form(&options.client, OutputForm::Simple) {
        OutputForm::Simple => show::range_simple(&answer, &options),
        OutputForm::Table => show::range_table(&answer),
        OutputForm::Json => show::range_json(&answer),
    };
    Ok(OutputAndExitCode { note, ..OutputAndExitCode::new(text) })
}

async fn put(mut options: args::PutArgs) -> Result<OutputAndExitCode, ClientError> {
    let value = match options.value.take() {
        Some(value) => value.into_bytes(),
        None if options.ignore_value => Vec::new(),
        None => {
            let mut value = Vec::new();
            let read = std::io::stdin().read_to_end(&mut value);
            read.map_err(|error| ClientError::Usage(format!("cannot read the value from standard input: {error}")))?;
            value
        }
    };
    let client = options.client.clone();
    let request = put_request(options, value);
    let answer = ask(urls(&client)?, RetrySafety::Write, client.timeout, async |channel| {
        KvClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX).put(request.clone()).await
    });
    let answer = answer.await?.into_inner();
    Ok(OutputAndExitCode::new(match form(&client, OutputForm::Simple) {
        OutputForm::Simple => show::put_simple(&answer),
        OutputForm::Table => show::put_table(&answer),
        OutputForm::Json => show::put_json(&answer),
    }))
}

async fn del(options: args::DelArgs) -> Result<OutputAndExitCode, ClientError> {
    let request = delete_request(&options);
    let answer = ask(urls(&options.client)?, RetrySafety::Write, options.client.timeout, async |channel| {
        KvClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX).delete_range(request.clone()).await
    });
    let answer = answer.await?.into_inner();
    Ok(OutputAndExitCode::new(match form(&options.client, OutputForm::Simple) {
        OutputForm::Simple => show::del_simple(&answer),
        OutputForm::Table => show::del_table(&answer),
        OutputForm::Json => show::del_json(&answer),
    }))
}

async fn compact(options: &args::CompactArgs) -> Result<OutputAndExitCode, ClientError> {
    let request = CompactionRequest { revision: options.revision, physical: options.physical };
    let answer = ask(urls(&options.client)?, RetrySafety::Write, options.client.timeout, async |channel| {
        KvClient::new(channel).compact(request).await
    });
    let answer = answer.await?.into_inner();
    Ok(OutputAndExitCode::new(match form(&options.client, OutputForm::Simple) {
        OutputForm::Simple | OutputForm::Table => format!("compacted revision {}\n", options.revision),
        OutputForm::Json => show::compact_json(&answer),
    }))
}

/// Every member is asked, each by itself: one that is down does not hide how the others are.
async fn status(options: &args::ClientArgs) -> Result<OutputAndExitCode, ClientError> {
    let patience = options.timeout.min(Duration::from_secs(2));
    let mut statuses: Vec<(String, Result<StatusResponse, String>)> = Vec::new();
    let members = urls(options)?;
    for member in members.iter() {
        let asked = async {
            let channel = members.logged_in(reach(member, patience).await, patience).await?;
            status_at(&channel, patience).await
        };
        let answer = asked.await.map_err(|why| member.why(why));
        statuses.push((member.url.clone(), answer));
    }
    let down = statuses.iter().filter(|(_, answer)| answer.is_err()).count();
    if down == statuses.len() {
        let reasons = statuses.into_iter().filter_map(|(url, answer)| Some((url, answer.err()?))).collect();
        return Err(ClientError::Nobody(reasons));
    }
    let text = match form(options, OutputForm::Table) {
        OutputForm::Simple => show::status_simple(&statuses),
        OutputForm::Table => show::status_table(&statuses),
        OutputForm::Json => show::status_json(&statuses),
    };
    let note = (down > 0).then(|| {
        let lines = statuses.iter().filter_map(|(url, answer)| Some(format!("\n  {url}: {}", answer.as_ref().err()?)));
        format!("{down} of {} members did not answer{}", statuses.len(), lines.collect::<String>())
    });
    Ok(OutputAndExitCode { text, note, code: if down > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS } })
}

pub(super) fn urls(options: &args::ClientArgs) -> Result<EndpointsWithCredentials, ClientError> {
    EndpointsWithCredentials::new(
        endpoints::choose(&options.endpoints, &options.tls).map_err(ClientError::Usage)?,
        &options.login,
    )
}

pub(super) fn form(options: &args::ClientArgs, default: OutputForm) -> OutputForm {
    options.output.unwrap_or(default)
}

pub(super) fn put_request(options: args::PutArgs, value: Vec<u8>) -> PutRequest {
    PutRequest {
        key: options.key.into(),
        value: value.into(),
        lease: options.lease,
        prev_kv: options.prev_kv,
        ignore_value: options.ignore_value,
        ignore_lease: options.ignore_lease,
    }
}

pub(super) fn delete_request(options: &args::DelArgs) -> DeleteRangeRequest {
    let (key, range_end) = (start(&options.keys).into(), range_end(&options.keys).into());
    DeleteRangeRequest { key, range_end, prev_kv: options.prev_kv }
}

pub(super) fn range_request(options: &args::GetArgs) -> RangeRequest {
    let target = match options.sort_by {
        None | Some(args::SortBy::Key) => SortTarget::Key,
        Some(args::SortBy::Version) => SortTarget::Version,
        Some(args::SortBy::Create) => SortTarget::Create,
        Some(args::SortBy::Modify) => SortTarget::Mod,
        Some(args::SortBy::Value) => SortTarget::Value,
    };
    let order = match options.order {
        None => SortOrder::None,
        Some(args::Order::Ascend) => SortOrder::Ascend,
        Some(args::Order::Descend) => SortOrder::Descend,
    };
    RangeRequest {
        range_end: range_end(&options.keys).into(),
        key: start(&options.keys).into(),
        limit: options.limit,
        revision: options.rev,
        sort_order: order.into(),
        sort_target: target.into(),
        serializable: options.consistency == "s",
        keys_only: options.keys_only,
        count_only: options.count_only,
        ..Default::default()
    }
}
