//! The output of `quorate zk`.

use super::access;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cli::table::Table;
use serde_json::{Value, json};
use znodes::{Acl, ClientInfo, ErrorCode, QuotaValues, Stat, WatchEventKind};

/// Returns the message for an error code.
pub(super) fn error(code: i32) -> String {
    let message = match ErrorCode::from_number(code) {
        Some(ErrorCode::NoNode) => "node does not exist",
        Some(ErrorCode::NodeExists) => "node already exists",
        Some(ErrorCode::NotEmpty) => "node has children; use -r to delete them too",
        Some(ErrorCode::BadVersion) => "version mismatch",
        Some(ErrorCode::NoAuth) => {
            "permission denied; authenticate with --digest user:password or --auth, or --sasl or \
             --jaas"
        }
        Some(ErrorCode::SessionClosedRequireSaslAuth) => {
            "the server requires authentication; for SASL, use --sasl or --jaas"
        }
        Some(ErrorCode::BadArguments) => {
            "invalid arguments (a path must start with / and must not end with /)"
        }
        Some(ErrorCode::NoChildrenForEphemerals) => "ephemeral nodes cannot have children",
        Some(ErrorCode::QuotaExceeded) => "quota exceeded",
        Some(ErrorCode::Unimplemented) => {
            "not supported by the server (TTL nodes require zookeeper.extendedTypesEnabled=true)"
        }
        Some(ErrorCode::MarshallingError) => {
            "the server cannot parse the request, or its transaction would be too large"
        }
        Some(ErrorCode::InvalidAcl) => "invalid ACL: unknown scheme or invalid id",
        Some(ErrorCode::AuthFailed) => "authentication failed; check --digest and --auth",
        Some(ErrorCode::ReconfigDisabled) => {
            "reconfig is disabled; set reconfigEnabled=true on every server"
        }
        Some(ErrorCode::ReconfigInProgress) => "another reconfiguration is in progress",
        Some(ErrorCode::NewConfigNoQuorum) => {
            "a quorum of the new configuration must be following the leader first"
        }
        Some(ErrorCode::ThrottledOp) => "request throttled: the server is overloaded",
        Some(other) => return format!("the server returned {other:?} ({code})"),
        None => return format!("the server returned error {code}"),
    };
    message.to_owned()
}

pub(super) fn names(names: &[String], json: bool) -> String {
    if json {
        return format!("{}\n", Value::from(names.to_vec()));
    }
    names.iter().map(|name| format!("{name}\n")).collect()
}

pub(super) fn created(path: &str, json: bool) -> String {
    if json { format!("{}\n", json!({ "path": path })) } else { format!("{path}\n") }
}

/// The result of a write that has no text output.
pub(super) fn changed(path: &str, json: bool) -> String {
    if json { created(path, true) } else { String::new() }
}

/// JSON has no byte strings, so data that is not UTF-8 is printed in base64.
pub(super) fn data(path: &str, data: Option<&Bytes>, stat: &Stat, json: bool) -> Vec<u8> {
    let text = data.map(|data| std::str::from_utf8(data));
    if json {
        let mut object = json!({ "path": path, "stat": stat_json(stat) });
        match text {
            None => object["data"] = Value::Null,
            Some(Ok(text)) => object["data"] = text.into(),
            Some(Err(_)) => {
                object["data_base64"] = STANDARD.encode(data.expect("data is present")).into()
            }
        }
        return format!("{object}\n").into_bytes();
    }
    [data.map_or(&[][..], |data| data), b"\n"].concat()
}

/// Uses zkCli's field names and order, which users and scripts already know.
pub(super) fn stat(path: &str, stat: &Stat, json: bool) -> String {
    if json {
        return format!("{}\n", json!({ "path": path, "stat": stat_json(stat) }));
    }
    format!(
        "cZxid = 0x{:x}\nctime = {} ms\nmZxid = 0x{:x}\nmtime = {} ms\npZxid = 0x{:x}\ncversion = \
         {}\ndataVersion = {}\naclVersion = {}\nephemeralOwner = 0x{:x}\ndataLength = {}\n\
         numChildren = {}\n",
        stat.czxid,
        stat.ctime,
        stat.mzxid,
        stat.mtime,
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children
    )
}

pub(super) fn event(event: WatchEventKind, path: &str, json: bool) -> String {
    let kind = match event {
        WatchEventKind::Created => "created",
        WatchEventKind::Deleted => "deleted",
        WatchEventKind::DataChanged => "changed",
        WatchEventKind::ChildrenChanged => "children",
    };
    if json {
        format!("{}\n", json!({ "event": kind, "path": path }))
    } else {
        format!("{kind:9} {path}\n")
    }
}

/// Formats one entry per line, in the syntax that `acl set` accepts.
pub(super) fn acl(path: &str, acl: &[Acl], stat: &Stat, json: bool) -> String {
    let entries: Vec<String> = acl.iter().map(access::entry).collect();
    if json {
        return format!("{}\n", json!({ "path": path, "acl": entries, "stat": stat_json(stat) }));
    }
    names(&entries, false)
}

pub(super) fn identities(identities: &[ClientInfo], json: bool) -> String {
    let lines: Vec<String> =
        identities.iter().map(|info| format!("{}:{}", info.scheme, info.user)).collect();
    names(&lines, json)
}

/// Formats the ensemble configuration.
pub(super) fn config(text: &str, stat: Option<&Stat>, json: bool) -> String {
    if json {
        return format!("{}\n", json!({ "config": text, "stat": stat.map(stat_json) }));
    }
    format!(
        "{}\n{}",
        text.trim_end(),
        stat.map(|known| self::stat("", known, false)).unwrap_or_default()
    )
}

/// Formats each path with its limits and usage.
pub(super) fn quotas(quotas: &[(String, QuotaValues, QuotaValues)], json: bool) -> String {
    let number = |value: i64| if value < 0 { "-".to_owned() } else { value.to_string() };
    let mut table =
        Table::new(&["path", "nodes", "limit", "hard limit", "bytes", "limit", "hard limit"]);
    let mut objects = Vec::new();
    for (path, limits, used) in quotas {
        let limit = |key| number(limits.get(key));
        let nodes = [number(used.count()), limit("count"), limit("countHardLimit")];
        let bytes = [number(used.bytes()), limit("bytes"), limit("byteHardLimit")];
        table.row([path.clone()].into_iter().chain(nodes).chain(bytes));
        objects.push(json!({
            "path": path,
            "used": { "count": used.count(), "bytes": used.bytes() },
            "count": limits.get("count"),
            "bytes": limits.get("bytes"),
            "countHardLimit": limits.get("countHardLimit"),
            "byteHardLimit": limits.get("byteHardLimit"),
        }));
    }
    if json { format!("{}\n", Value::from(objects)) } else { table.text() }
}

fn stat_json(stat: &Stat) -> Value {
    json!({
        "czxid": stat.czxid,
        "mzxid": stat.mzxid,
        "pzxid": stat.pzxid,
        "ctime": stat.ctime,
        "mtime": stat.mtime,
        "version": stat.version,
        "cversion": stat.cversion,
        "aversion": stat.aversion,
        "ephemeralOwner": stat.ephemeral_owner,
        "dataLength": stat.data_length,
        "numChildren": stat.num_children,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_utf8_data_is_base64_in_json() {
        let render = |bytes: Option<&'static [u8]>| {
            String::from_utf8(data(
                "/a",
                bytes.map(Bytes::from_static).as_ref(),
                &Stat::default(),
                true,
            ))
            .expect("JSON is UTF-8")
        };
        assert!(render(Some(b"hi")).contains(r#""data":"hi""#), "{}", render(Some(b"hi")));
        assert!(
            render(Some(b"\xff")).contains(r#""data_base64":"/w==""#),
            "{}",
            render(Some(b"\xff"))
        );
        assert!(render(None).contains(r#""data":null"#));
        assert_eq!(data("/a", None, &Stat::default(), false), b"\n");
    }

    #[test]
    fn error_codes_have_messages() {
        assert_eq!(error(-101), "node does not exist");
        assert_eq!(error(-118), "the server returned SessionMoved (-118)");
        assert_eq!(error(-9), "the server returned error -9");
    }
}
