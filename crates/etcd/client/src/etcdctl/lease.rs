//! The `lease` commands, except for the keep-alive that runs until it is stopped.

use super::arguments::ParsedCommand;
use super::cluster::{EtcdctlClient, RetrySafety};
use super::commands::CommandKind;
use super::fault::Fault;
use super::keys::lease_id;
use super::print::{OutputFormat, Printer, fields, inlined, text};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, ResponseHeader,
};
use tonic::codegen::tokio_stream;
use tonic::{Response, Status};

/// What clientv3 says of a lease that is renewed and not there.
const NOT_FOUND: &str = "etcdserver: requested lease not found";

pub(super) async fn perform(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    match given.verb {
        CommandKind::Grant => grant(given, printer).await,
        CommandKind::Revoke => revoke(given, printer).await,
        CommandKind::TimeToLive => time_to_live(given, printer).await.map_err(Fault::bad_connection),
        CommandKind::Leases => list(given, printer).await.map_err(Fault::bad_connection),
        _ => renew(given, printer).await.map_err(Fault::bad_connection),
    }
}

fn id(given: &ParsedCommand, otherwise: &str) -> Result<i64, Fault> {
    let [id] = &given.words[..] else { return Err(Fault::bad_arguments(otherwise)) };
    lease_id(id).map_err(|fault| fault.within(|why| format!("bad lease ID arg ({why}), expecting ID in Hex")))
}

/// A header's fields, then others, as Go writes the structs of clientv3.
fn json(header: Option<ResponseHeader>, others: &str) -> Vec<u8> {
    let header = header.map_or_else(String::new, |header| inlined("etcdserverpb.ResponseHeader", &header));
    let comma = if header.is_empty() { "" } else { "," };
    format!("{{{header}{comma}{others}}}\n").into_bytes()
}

async fn grant(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let [ttl] = &given.words[..] else { return Err(Fault::bad_arguments("lease grant command needs TTL argument")) };
    let bad = |_| Fault::bad_arguments(format!("bad TTL ({ttl:?} is no number of seconds)"));
    let request = LeaseGrantRequest { ttl: ttl.parse().map_err(bad)?, id: 0 };
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Write, async |channel| LeaseClient::new(channel).lease_grant(request).await);
    let answer = answer.await.map_err(|fault| fault.within(|why| format!("failed to grant lease ({why})")))?;
    Ok(match printer.form {
        OutputFormat::Simple => format!("lease {:016x} granted with TTL({}s)\n", answer.id, answer.ttl).into_bytes(),
        OutputFormat::Json => {
            json(answer.header, &format!("\"ID\":{},\"TTL\":{},\"Error\":{}", answer.id, answer.ttl, text(&answer.error)))
        }
        OutputFormat::Fields => {
            let (id, ttl) = (fields::plain("ID", answer.id), fields::plain("TTL", answer.ttl));
            [fields::header(answer.header.as_ref()), id, ttl].concat().into_bytes()
        }
        OutputFormat::Table | OutputFormat::Protobuf => return Err(printer.unsupported()),
    })
}

async fn revoke(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let id = id(given, "lease revoke command needs 1 argument")?;
    let request = LeaseRevokeRequest { id };
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Write, async |channel| LeaseClient::new(channel).lease_revoke(request).await);
    let answer = answer.await.map_err(|fault| fault.within(|why| format!("failed to revoke lease ({why})")))?;
    match printer.form {
        OutputFormat::Simple => Ok(format!("lease {id:016x} revoked\n").into_bytes()),
        OutputFormat::Fields => Ok(fields::header(answer.header.as_ref()).into_bytes()),
        _ => printer.message("etcdserverpb.LeaseRevokeResponse", &answer),
    }
}

async fn time_to_live(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let request =
        LeaseTimeToLiveRequest { id: id(given, "lease timetolive command needs lease ID as argument")?, keys: given.is("keys") };
    let question =
        async |channel| LeaseClient::new(channel).max_decoding_message_size(usize::MAX).lease_time_to_live(request).await;
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Read, question).await?;
    let LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys } = &answer;
    Ok(match printer.form {
        OutputFormat::Simple if *granted_ttl == 0 && *ttl == -1 => format!("lease {id:016x} already expired\n").into_bytes(),
        OutputFormat::Simple => {
            let mut told = format!("lease {id:016x} granted with TTL({granted_ttl}s), remaining({ttl}s)").into_bytes();
            if request.keys {
                told.extend_from_slice(b", attached keys([");
                told.extend_from_slice(&keys.join(&b' '));
                told.extend_from_slice(b"])");
            }
            told.push(b'\n');
            told
        }
        OutputFormat::Json => {
            let list: Vec<String> = keys.iter().map(|key| format!("\"{}\"", STANDARD.encode(key))).collect();
            let list = if list.is_empty() { "null".to_owned() } else { format!("[{}]", list.join(",")) };
            json(*header, &format!("\"id\":{id},\"ttl\":{ttl},\"granted-ttl\":{granted_ttl},\"keys\":{list}"))
        }
        OutputFormat::Fields => {
            let numbers = [("ID", id), ("TTL", ttl), ("GrantedTTL", granted_ttl)].map(|(name, value)| fields::plain(name, value));
            let keys: String = keys.iter().map(|key| fields::text("Key", key)).collect();
            (fields::header(header.as_ref()) + &numbers.concat() + &keys).into_bytes()
        }
        OutputFormat::Table | OutputFormat::Protobuf => return Err(printer.unsupported()),
    })
}

async fn list(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let question =
        async |channel| LeaseClient::new(channel).max_decoding_message_size(usize::MAX).lease_leases(LeaseLeasesRequest {}).await;
    let LeaseLeasesResponse { header, leases } = EtcdctlClient::new(given)?.ask(RetrySafety::Read, question).await?;
    Ok(match printer.form {
        OutputFormat::Simple => {
            let ids: String = leases.iter().map(|lease| format!("{:016x}\n", lease.id)).collect();
            format!("found {} leases\n{ids}", leases.len()).into_bytes()
        }
        OutputFormat::Json => {
            let list: Vec<String> = leases.iter().map(|lease| format!("{{\"id\":{}}}", lease.id)).collect();
            json(header, &format!("\"leases\":[{}]", list.join(",")))
        }
        OutputFormat::Fields => {
            let ids: String = leases.iter().map(|lease| fields::plain("ID", lease.id)).collect();
            (fields::header(header.as_ref()) + &ids).into_bytes()
        }
        OutputFormat::Table | OutputFormat::Protobuf => return Err(printer.unsupported()),
    })
}

async fn renew(given: &ParsedCommand, printer: &Printer) -> Result<Vec<u8>, Fault> {
    let id = id(given, "lease keep-alive command needs lease ID as argument")?;
    let question = async |channel| {
        let requests = tokio_stream::once(LeaseKeepAliveRequest { id });
        let mut answers = LeaseClient::new(channel).lease_keep_alive(requests).await?.into_inner();
        let answer = answers.message().await?;
        answer.map(Response::new).ok_or_else(|| Status::unavailable("the member ended the stream without an answer"))
    };
    let cluster = EtcdctlClient::new(given)?;
    let answer = cluster.ask(RetrySafety::Read, question).await?;
    if answer.ttl <= 0 {
        return Err(Fault::new(NOT_FOUND));
    }
    Ok(match printer.form {
        OutputFormat::Simple => format!("lease {:016x} keepalived with TTL({})\n", answer.id, answer.ttl).into_bytes(),
        OutputFormat::Json => json(answer.header, &format!("\"ID\":{},\"TTL\":{}", answer.id, answer.ttl)),
        OutputFormat::Fields => {
            let (id, ttl) = (fields::plain("ID", answer.id), fields::plain("TTL", answer.ttl));
            [fields::header(answer.header.as_ref()), id, ttl].concat().into_bytes()
        }
        OutputFormat::Table | OutputFormat::Protobuf => return Err(printer.unsupported()),
    })
}
