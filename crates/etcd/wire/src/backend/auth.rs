//! Users and roles in Go etcd's backend file.

use super::{EncodedBucket, RowError, encode_be_u64};
use crate::pb::authpb;
use bytes::Bytes;
use keyspace::{AuthStore, PasswordHash, Role, User};
use prost::Message;

const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";

/// Encodes the `auth`, `authRoles` and `authUsers` buckets.
pub(crate) fn buckets(store: &AuthStore) -> [EncodedBucket; 3] {
    let enabled = store.enabled.map(|on| (ENABLED.to_vec(), vec![u8::from(on)]));
    let revision = (REVISION.to_vec(), encode_be_u64(store.revision));
    let role = |(name, role): (&Bytes, &Role)| {
        let key_permission = role.permissions().iter().cloned().map(Into::into).collect();
        (name.to_vec(), authpb::Role { name: name.clone(), key_permission }.encode_to_vec())
    };
    let user = |(name, user): (&Bytes, &User)| {
        let name = name.clone();
        let password = user.password.0.clone();
        let roles = user.roles.clone();
        let options = user.no_password.map(|no_password| authpb::UserAddOptions { no_password });
        (name.to_vec(), authpb::User { name, password, roles, options }.encode_to_vec())
    };
    [
        EncodedBucket::new("auth", enabled.into_iter().chain([revision])),
        EncodedBucket::new("authRoles", store.roles.iter().map(role)),
        EncodedBucket::new("authUsers", store.users.iter().map(user)),
    ]
}

/// Loads a row of an auth bucket into `store`.
pub(super) fn load_row(
    store: &mut AuthStore,
    bucket: &str,
    key: &[u8],
    value: &[u8],
) -> Result<(), RowError> {
    match (bucket, key) {
        ("auth", ENABLED) => store.enabled = Some(value == [1]),
        ("auth", REVISION) => store.revision = super::contents::decode_be_u64(value)?,
        ("authRoles", _) => {
            let authpb::Role { name, key_permission } = authpb::Role::decode(value)?;
            check_name(key, &name)?;
            store
                .roles
                .insert(name, Role::new(key_permission.into_iter().map(Into::into).collect()));
        }
        ("authUsers", _) => {
            let authpb::User { name, password, mut roles, options } = authpb::User::decode(value)?;
            check_name(key, &name)?;
            roles.sort_unstable();
            let no_password = options.map(|options| options.no_password);
            store.users.insert(name, User { password: PasswordHash(password), roles, no_password });
        }
        _ => return Err(RowError::UnknownKey),
    }
    Ok(())
}

fn check_name(key: &[u8], name: &[u8]) -> Result<(), RowError> {
    if name.is_empty() || key != name { Err(RowError::NameMismatch(name.to_vec())) } else { Ok(()) }
}
