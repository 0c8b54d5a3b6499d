//! The parts of a request that may be logged.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use znodes::{QueryOp, QuotaValues, WriteOp, limits_target};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

/// Maximum length of a logged path, server list or rejected action.
const TEXT_BYTES_MAX: usize = 512;

/// The name of an operation (Java: `Request.op2String`).
pub fn operation_name(op: i32) -> &'static str {
    match op {
        opcode::CREATE => "create",
        opcode::DELETE => "delete",
        opcode::EXISTS => "exists",
        opcode::GET_DATA => "getData",
        opcode::SET_DATA => "setData",
        opcode::GET_ACL => "getACL",
        opcode::SET_ACL => "setACL",
        opcode::GET_CHILDREN => "getChildren",
        opcode::SYNC => "sync",
        opcode::PING => "ping",
        opcode::GET_CHILDREN2 => "getChildren2",
        opcode::CHECK => "check",
        opcode::MULTI => "multi",
        opcode::CREATE2 => "create2",
        opcode::RECONFIG => "reconfig",
        opcode::CHECK_WATCHES => "checkWatches",
        opcode::REMOVE_WATCHES => "removeWatches",
        opcode::CREATE_CONTAINER => "createContainer",
        opcode::DELETE_CONTAINER => "deleteContainer",
        opcode::CREATE_TTL => "createTTL",
        opcode::MULTI_READ => "multiRead",
        opcode::AUTH => "auth",
        opcode::SET_WATCHES => "setWatches",
        opcode::SASL => "sasl",
        opcode::GET_EPHEMERALS => "getEphemerals",
        opcode::GET_ALL_CHILDREN_NUMBER => "getAllChildrenNumber",
        opcode::SET_WATCHES2 => "setWatches2",
        opcode::ADD_WATCH => "addWatch",
        opcode::WHO_AM_I => "whoAmI",
        opcode::CREATE_SESSION => "createSession",
        opcode::CLOSE_SESSION => "closeSession",
        _ => "unknown",
    }
}

pub(super) fn request_path(request: &RequestBody) -> &str {
    match request {
        RequestBody::Write(write) => write_path(write),
        RequestBody::Read { op, .. } => query_path(op),
        RequestBody::AddWatch { path, .. }
        | RequestBody::RemoveWatches { path, .. }
        | RequestBody::CheckWatches { path, .. } => path,
        _ => "",
    }
}

pub(super) fn write_path(write: &WriteOp) -> &str {
    match write {
        WriteOp::Create { path, .. }
        | WriteOp::Delete { path, .. }
        | WriteOp::DeleteContainer { path }
        | WriteOp::SetData { path, .. }
        | WriteOp::SetAcl { path, .. }
        | WriteOp::Check { path, .. } => path,
        WriteOp::Multi(writes) => writes.first().map_or("", write_path),
        WriteOp::CreateSession { .. }
        | WriteOp::CloseSession
        | WriteOp::Reconfig(_)
        | WriteOp::Rejected { .. } => "",
    }
}

pub(super) fn query_path(query: &QueryOp) -> &str {
    match query {
        QueryOp::Exists { path }
        | QueryOp::GetData { path }
        | QueryOp::GetAcl { path }
        | QueryOp::GetChildren { path }
        | QueryOp::GetAllChildrenNumber { path }
        | QueryOp::GetEphemerals { prefix: path } => path,
        QueryOp::Sync { path } => path.as_deref().unwrap_or_default(),
        QueryOp::MultiRead(queries) => queries.first().map_or("", query_path),
        QueryOp::WhoAmI => "",
    }
}

/// Describes a write that changes the membership, a quota, or the permissions for administration.
pub(super) fn admin_action(write: &WriteOp) -> Option<String> {
    match write {
        WriteOp::Reconfig(reconfig) => {
            let lists = [
                ("add", &reconfig.joining),
                ("remove", &reconfig.leaving),
                ("members", &reconfig.members),
            ];
            let lists = lists
                .into_iter()
                .filter_map(|(name, list)| Some(format!(" {name} {}", truncated(list.as_ref()?))));
            Some(format!("reconfig{}", lists.collect::<String>()))
        }
        WriteOp::Multi(writes) => {
            let actions: Vec<String> = writes.iter().filter_map(admin_action).collect();
            (!actions.is_empty()).then(|| actions.join("; "))
        }
        WriteOp::Create { path, data, .. } | WriteOp::SetData { path, data, .. } => {
            let target = truncated(limits_target(path)?);
            let values = QuotaValues::parse(data.as_deref().unwrap_or_default());
            let limits = ["count", "bytes", "countHardLimit", "byteHardLimit"]
                .map(|key| format!("{key}={}", values.get(key)));
            Some(format!("set quota {target} {}", limits.join(",")))
        }
        WriteOp::Delete { path, .. } => {
            Some(format!("delete quota {}", truncated(limits_target(path)?)))
        }
        WriteOp::SetAcl { path, .. }
            if matches!(path.split('/').nth(1), Some("" | "zookeeper")) =>
        {
            Some(format!("setACL {}", truncated(path)))
        }
        _ => None,
    }
}

pub(super) fn push_truncated(out: &mut String, text: &str) {
    let end =
        (0..=text.len().min(TEXT_BYTES_MAX)).rfind(|&end| text.is_char_boundary(end)).unwrap_or(0);
    out.push_str(&text[..end]);
    if end < text.len() {
        out.push_str("...");
    }
}

pub(super) fn truncated(text: &str) -> String {
    let mut out = String::new();
    push_truncated(&mut out, text);
    out
}
