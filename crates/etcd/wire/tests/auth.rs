//! Users and roles in log entries.

use bytes::Bytes;
use consensus::EntryKind;
use etcd_wire::codec::{self, DecodedEntry};
use etcd_wire::pb::authpb::UserAddOptions;
use etcd_wire::pb::etcdserverpb::{self as pb, InternalRaftRequest, RequestHeader};
use keyspace::{
    AuthRequest, Caller, Command, DeleteRangeRequest, PasswordHash, Permission, PermissionKind,
    PutRequest, TxnRequest,
};
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message as _;

/// Go members accept arbitrary bytes as a name.
fn name() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..12).prop_map(Bytes::from)
}

fn password() -> impl Strategy<Value = Option<PasswordHash>> {
    prop_oneof![1 => Just(None), 5 => name().prop_map(|hash| Some(PasswordHash(hash)))]
}

fn auth_request() -> impl Strategy<Value = AuthRequest> {
    let permission = (any::<i32>(), name(), name()).prop_map(|(kind, key, range_end)| Permission {
        kind: PermissionKind::from_number(kind),
        key,
        range_end,
    });
    prop_oneof![
        Just(AuthRequest::Enable),
        Just(AuthRequest::Disable),
        Just(AuthRequest::Status),
        Just(AuthRequest::UserList),
        Just(AuthRequest::RoleList),
        (name(), name()).prop_map(|(user, token)| AuthRequest::Authenticate { user, token }),
        (name(), password()).prop_map(|(name, password)| AuthRequest::UserAdd {
            name,
            password,
            no_password: false
        }),
        name().prop_map(|name| AuthRequest::UserAdd {
            name,
            password: Some(PasswordHash::default()),
            no_password: true
        }),
        (name(), password())
            .prop_map(|(name, password)| AuthRequest::UserChangePassword { name, password }),
        name().prop_map(|name| AuthRequest::UserDelete { name }),
        name().prop_map(|name| AuthRequest::UserGet { name }),
        (name(), name()).prop_map(|(user, role)| AuthRequest::UserGrantRole { user, role }),
        (name(), name()).prop_map(|(user, role)| AuthRequest::UserRevokeRole { user, role }),
        name().prop_map(|name| AuthRequest::RoleAdd { name }),
        name().prop_map(|name| AuthRequest::RoleDelete { name }),
        name().prop_map(|name| AuthRequest::RoleGet { name }),
        (name(), prop::option::of(permission))
            .prop_map(|(name, permission)| AuthRequest::RoleGrantPermission { name, permission }),
        (name(), name(), name()).prop_map(|(name, key, range_end)| {
            AuthRequest::RoleRevokePermission { name, key, range_end }
        }),
    ]
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        4 => auth_request().prop_map(Command::Auth),
        1 => name().prop_map(|key| Command::Put(PutRequest { key, ..PutRequest::default() })),
        1 => name().prop_map(|key| Command::DeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })),
        1 => Just(Command::Txn(TxnRequest::default())),
    ]
}

proptest! {
    #[test]
    fn requests_round_trip_with_caller(id in 1..u64::MAX, user in name(), revision in any::<u64>(), command in command()) {
        let has_caller = !user.is_empty() || revision != 0;
        let command = if has_caller { Command::AsUser(Caller { user, revision }, Box::new(command)) } else { command };
        let decoded = codec::decode_data(EntryKind::Command, &codec::encode(id, &command));
        prop_assert_eq!(decoded, Ok(DecodedEntry { id: Some(id), command: Some(command) }));
    }
}

fn decoded(request: &InternalRaftRequest) -> Result<Option<Command>, String> {
    let decoded = codec::decode_data(EntryKind::Command, &request.encode_to_vec().into());
    decoded.map(|decoded| decoded.command).map_err(|error| error.to_string())
}

/// Covers the entry that Go etcd writes for `etcdctl user add alice:secret --user root:…`, and the
/// 3.4 form.
#[test]
fn logged_password_decodes_to_a_hash() {
    let add = |password: &'static str, hashed_password: &'static str| {
        let name = "alice".into();
        let options = Some(UserAddOptions { no_password: false });
        let add = pb::LoggedUserAdd {
            name,
            password: password.into(),
            options,
            hashed_password: hashed_password.into(),
        };
        let header = Some(RequestHeader { id: 7, username: "root".into(), auth_revision: 3 });
        InternalRaftRequest { header, auth_user_add: Some(add), ..InternalRaftRequest::default() }
    };
    let command = |password| {
        let add = AuthRequest::UserAdd { name: "alice".into(), password, no_password: false };
        Ok(Some(Command::AsUser(
            Caller { user: "root".into(), revision: 3 },
            Box::new(Command::Auth(add)),
        )))
    };
    assert_eq!(decoded(&add("", "JDJhJDEw")), command(Some(PasswordHash("$2a$10".into()))));
    assert_eq!(
        decoded(&add("", "no base64")),
        command(None),
        "invalid base64 decodes to no hash, which all members reject"
    );

    let from_plaintext = decoded(&add("secret", "")).unwrap().unwrap();
    let Command::Auth(AuthRequest::UserAdd { password: Some(hash), .. }) = from_plaintext.inner()
    else {
        panic!("{from_plaintext:?}")
    };
    assert!(bcrypt::verify("secret", str::from_utf8(&hash.0).unwrap()).unwrap());
    assert_eq!(
        decoded(&add("secret", "")),
        command(Some(hash.clone())),
        "every member computes the same hash"
    );
}
