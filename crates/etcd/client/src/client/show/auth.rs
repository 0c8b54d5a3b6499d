//! Users and roles, as etcdctl prints them.

use super::super::keys::is_prefix;
use super::json::{Object, header};
use etcd_wire::pb::authpb::Permission;
use etcd_wire::pb::etcdserverpb as pb;
use serde_json::Value;

/// An answer about users and roles, on its way to JSON.
pub(in super::super) struct AuthJson(Object);

pub(in super::super) fn auth_json(AuthJson(object): AuthJson) -> String {
    object.line()
}

macro_rules! only_a_header {
    ($($answer:ident)*) => {
        $(impl From<pb::$answer> for AuthJson {
            fn from(answer: pb::$answer) -> AuthJson {
                AuthJson(Object::default().with("header", header(answer.header.as_ref())))
            }
        })*
    };
}

only_a_header! {
    AuthEnableResponse AuthDisableResponse AuthUserAddResponse AuthUserDeleteResponse AuthUserChangePasswordResponse
    AuthUserGrantRoleResponse AuthUserRevokeRoleResponse AuthRoleAddResponse AuthRoleDeleteResponse
    AuthRoleGrantPermissionResponse AuthRoleRevokePermissionResponse
}

impl From<pb::AuthStatusResponse> for AuthJson {
    fn from(answer: pb::AuthStatusResponse) -> AuthJson {
        let object = Object::default().with("header", header(answer.header.as_ref()));
        AuthJson(object.with("enabled", answer.enabled).with("authRevision", answer.auth_revision))
    }
}

impl From<pb::AuthUserGetResponse> for AuthJson {
    fn from(answer: pb::AuthUserGetResponse) -> AuthJson {
        AuthJson(Object::default().with("header", header(answer.header.as_ref())).with("roles", answer.roles))
    }
}

impl From<pb::AuthUserListResponse> for AuthJson {
    fn from(answer: pb::AuthUserListResponse) -> AuthJson {
        AuthJson(Object::default().with("header", header(answer.header.as_ref())).with("users", answer.users))
    }
}

impl From<pb::AuthRoleListResponse> for AuthJson {
    fn from(answer: pb::AuthRoleListResponse) -> AuthJson {
        AuthJson(Object::default().with("header", header(answer.header.as_ref())).with("roles", answer.roles))
    }
}

impl From<pb::AuthRoleGetResponse> for AuthJson {
    fn from(answer: pb::AuthRoleGetResponse) -> AuthJson {
        let permission = |permission: &Permission| -> Value {
            let object = Object::default().with("permType", permission.perm_type).bytes("key", &permission.key);
            object.bytes("range_end", &permission.range_end).into()
        };
        let permissions = answer.perm.iter().map(permission).collect::<Vec<Value>>();
        AuthJson(Object::default().with("header", header(answer.header.as_ref())).with("perm", permissions))
    }
}

/// What a role permits.
pub(in super::super) fn role_simple(name: &str, answer: &pb::AuthRoleGetResponse) -> String {
    let (reads, writes) = (|kind: i32| matches!(kind, 0 | 2), |kind: i32| matches!(kind, 1 | 2));
    let list = |permits: fn(i32) -> bool| -> String {
        answer.perm.iter().filter(|permission| permits(permission.perm_type)).map(line).collect()
    };
    format!("Role {name}\nKV Read:\n{}KV Write:\n{}", list(reads), list(writes))
}

fn line(permission: &Permission) -> String {
    let (key, end) = (String::from_utf8_lossy(&permission.key), String::from_utf8_lossy(&permission.range_end));
    let prefix = if is_prefix(&permission.key, &permission.range_end) { format!(" (prefix {key})") } else { String::new() };
    match &permission.range_end[..] {
        b"" => format!("\t{key}\n"),
        b"\0" => format!("\t[{key}, <open ended>{prefix}\n"),
        _ => format!("\t[{key}, {end}){prefix}\n"),
    }
}
