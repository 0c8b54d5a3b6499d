//! `compaction`, `alarm`, `defrag` and `move-leader`.

use super::arguments::ParsedCommand;
use super::cluster::{EtcdctlClient, RetrySafety, endpoints};
use super::endpoint::complain;
use super::fault::Fault;
use super::member::member_id;
use super::print::{OutputFormat, Printer, fields, out};
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, CompactionRequest, DefragmentRequest, MoveLeaderRequest, StatusRequest,
};
use std::process::ExitCode;

pub(super) async fn compact(given: &ParsedCommand) -> Result<Vec<u8>, Fault> {
    let [revision] = &given.words[..] else { return Err(Fault::bad_arguments("compaction command needs 1 argument")) };
    let revision = revision.parse().map_err(|_| Fault::new(format!("{revision:?} is no revision; expected a whole number")))?;
    let request = CompactionRequest { revision, physical: given.is("physical") };
    EtcdctlClient::new(given)?.ask(RetrySafety::Write, async |channel| KvClient::new(channel).compact(request).await).await?;
    Ok(format!("compacted revision {revision}\n").into_bytes())
}

pub(super) async fn alarms(cluster: &EtcdctlClient, action: AlarmAction, of: AlarmMember) -> Result<AlarmResponse, Fault> {
    let request = AlarmRequest { action: action.into(), member_id: of.member_id, alarm: of.alarm };
    let asking = if action == AlarmAction::Get { RetrySafety::Read } else { RetrySafety::Write };
    cluster.ask(asking, async |channel| MaintenanceClient::new(channel).alarm(request).await).await
}

pub(super) async fn alarm(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let disarm = given.verb == super::CommandKind::AlarmDisarm;
    if !given.words.is_empty() {
        let word = if disarm { "disarm" } else { "list" };
        return Err(Fault::bad_arguments(format!("alarm {word} command accepts no arguments")));
    }
    let cluster = EtcdctlClient::new(given)?;
    let mut answer = alarms(&cluster, AlarmAction::Get, AlarmMember::default()).await?;
    if disarm {
        // Each by itself, as clientv3 does it, which then has no header to tell of.
        answer.header = None;
        for alarm in std::mem::take(&mut answer.alarms) {
            answer.alarms.extend(alarms(&cluster, AlarmAction::Deactivate, alarm).await?.alarms);
        }
    }
    let name = |alarm: &AlarmMember| alarm.alarm().as_str_name();
    match printer.form {
        OutputFormat::Simple => {
            let line = |alarm: &AlarmMember| format!("memberID:{} alarm:{} \n", alarm.member_id, name(alarm));
            Ok(answer.alarms.iter().map(line).collect::<String>().into_bytes())
        }
        OutputFormat::Fields => {
            let one = |alarm: &AlarmMember| {
                fields::plain("MemberID", alarm.member_id) + &fields::plain("AlarmType", name(alarm)) + "\n"
            };
            let header = fields::header(answer.header.as_ref());
            Ok((header + &answer.alarms.iter().map(one).collect::<String>()).into_bytes())
        }
        _ => printer.message("etcdserverpb.AlarmResponse", &answer),
    }
}

pub(super) async fn defragment(given: &ParsedCommand) -> Result<ExitCode, Fault> {
    if given.has("data-dir") {
        return Err(Fault::bad_feature("defrag --data-dir is not built: a member gives back its room by itself"));
    }
    let mut code = ExitCode::SUCCESS;
    for (endpoint, cluster) in EtcdctlClient::each(given).await? {
        let question = async |channel| MaintenanceClient::new(channel).defragment(DefragmentRequest {}).await;
        match cluster.ask(RetrySafety::Write, question).await {
            Ok(_) => out(format!("Finished defragmenting etcd member[{endpoint}]\n").as_bytes())?,
            Err(why) => {
                complain(&format!("Failed to defragment etcd member[{endpoint}] ({why})"));
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}

pub(super) async fn move_leader(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let [target] = &given.words[..] else { return Err(Fault::bad_arguments("move-leader command needs 1 argument")) };
    let target_id = member_id(target)?;
    for cluster in EtcdctlClient::apart(given)? {
        let question = async |channel| MaintenanceClient::new(channel).status(StatusRequest {}).await;
        let status = cluster.ask(RetrySafety::Read, question).await?;
        if status.header.map_or(0, |header| header.member_id) != status.leader {
            continue;
        }
        let question = async |channel| MaintenanceClient::new(channel).move_leader(MoveLeaderRequest { target_id }).await;
        let answer = cluster.ask(RetrySafety::Write, question).await?;
        return match printer.form {
            OutputFormat::Simple => {
                Ok(format!("Leadership transferred from {:x} to {target_id:x}\n", status.leader).into_bytes())
            }
            _ => printer.message("etcdserverpb.MoveLeaderResponse", &answer),
        };
    }
    Err(Fault::bad_arguments(format!("no leader endpoint given at [{}]", endpoints(given).join(" "))))
}
