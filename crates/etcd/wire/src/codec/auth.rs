//! Log encoding of auth requests.
//!
//! Passwords are stored as base64-encoded bcrypt hashes. etcd 3.4 and older logged the plaintext,
//! and each member hashed it independently. Such entries outlive an upgrade, and a new member
//! receives them if the leader has not compacted its log.

use crate::pb::authpb;
use crate::pb::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleListRequest, AuthStatusRequest,
    AuthUserListRequest, InternalAuthenticateRequest, InternalRaftRequest, LoggedChangePassword,
    LoggedGrantPermission, LoggedName, LoggedRevokePermission, LoggedUserAdd, LoggedUserRole,
    RequestHeader,
};
use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use keyspace::{AuthRequest, Caller, PasswordHash, Permission, PermissionKind};
use sha1::{Digest, Sha1};

/// Accepts nonzero trailing bits, like Go's decoder.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// Invalid base64 that encodes a missing password hash.
const NO_HASH: &[u8] = b"=";

/// The bcrypt cost for a plaintext password: etcd's default.
const PLAINTEXT_COST: u32 = 10;

/// Returns the caller, if the header has one.
pub(super) fn caller(header: Option<&RequestHeader>) -> Option<Caller> {
    let RequestHeader { username, auth_revision, .. } = header?;
    (!username.is_empty() || *auth_revision != 0)
        .then(|| Caller { user: username.clone(), revision: *auth_revision })
}

/// Extracts the auth request, if any, from the request with this `id`.
pub(super) fn decode(id: u64, request: &mut InternalRaftRequest) -> Option<AuthRequest> {
    Some(if request.auth_enable.is_some() {
        AuthRequest::Enable
    } else if request.auth_disable.is_some() {
        AuthRequest::Disable
    } else if request.auth_status.is_some() {
        AuthRequest::Status
    } else if let Some(InternalAuthenticateRequest { name, simple_token, .. }) =
        request.authenticate.take()
    {
        AuthRequest::Authenticate { user: name, token: simple_token }
    } else if let Some(LoggedUserAdd { name, password, options, hashed_password }) =
        request.auth_user_add.take()
    {
        let no_password = options.is_some_and(|options| options.no_password);
        let password = if no_password {
            Some(PasswordHash::default())
        } else {
            hash(id, &password, &hashed_password)
        };
        AuthRequest::UserAdd { name, password, no_password }
    } else if let Some(LoggedName { name }) = request.auth_user_delete.take() {
        AuthRequest::UserDelete { name }
    } else if let Some(LoggedName { name }) = request.auth_user_get.take() {
        AuthRequest::UserGet { name }
    } else if let Some(LoggedChangePassword { name, password, hashed_password }) =
        request.auth_user_change_password.take()
    {
        AuthRequest::UserChangePassword { name, password: hash(id, &password, &hashed_password) }
    } else if let Some(LoggedUserRole { user, role }) = request.auth_user_grant_role.take() {
        AuthRequest::UserGrantRole { user, role }
    } else if let Some(LoggedUserRole { user, role }) = request.auth_user_revoke_role.take() {
        AuthRequest::UserRevokeRole { user, role }
    } else if request.auth_user_list.is_some() {
        AuthRequest::UserList
    } else if request.auth_role_list.is_some() {
        AuthRequest::RoleList
    } else if let Some(LoggedName { name }) = request.auth_role_add.take() {
        AuthRequest::RoleAdd { name }
    } else if let Some(LoggedName { name }) = request.auth_role_delete.take() {
        AuthRequest::RoleDelete { name }
    } else if let Some(LoggedName { name }) = request.auth_role_get.take() {
        AuthRequest::RoleGet { name }
    } else if let Some(LoggedGrantPermission { role, permission }) =
        request.auth_role_grant_permission.take()
    {
        AuthRequest::RoleGrantPermission { name: role, permission: permission.map(Into::into) }
    } else if let Some(LoggedRevokePermission { role, key, range_end }) =
        request.auth_role_revoke_permission.take()
    {
        AuthRequest::RoleRevokePermission { name: role, key, range_end }
    } else {
        return None;
    })
}

fn hash(id: u64, plaintext: &[u8], hashed: &[u8]) -> Option<PasswordHash> {
    if hashed.is_empty() && !plaintext.is_empty() {
        // The request id is unique, and yields the same salt on every member.
        let salt =
            *Sha1::digest(id.to_be_bytes()).first_chunk().expect("a digest is longer than a salt");
        let hash = bcrypt::hash_with_salt(plaintext, PLAINTEXT_COST, salt).ok()?;
        return Some(PasswordHash(hash.format_for_version(bcrypt::Version::TwoA).into()));
    }
    let encoded: Vec<u8> = hashed.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
    BASE64.decode(encoded).ok().map(|hash| PasswordHash(hash.into()))
}

fn hashed(password: Option<&PasswordHash>) -> Bytes {
    password.map_or(Bytes::from_static(NO_HASH), |PasswordHash(hash)| BASE64.encode(hash).into())
}

/// Sets the field of `request` that corresponds to `auth_request`.
pub(super) fn encode(auth_request: &AuthRequest, request: &mut InternalRaftRequest) {
    let named = |name: &Bytes| Some(LoggedName { name: name.clone() });
    match auth_request {
        AuthRequest::Enable => request.auth_enable = Some(AuthEnableRequest {}),
        AuthRequest::Disable => request.auth_disable = Some(AuthDisableRequest {}),
        AuthRequest::Status => request.auth_status = Some(AuthStatusRequest {}),
        AuthRequest::Authenticate { user, token } => {
            let name = user.clone();
            let simple_token = token.clone();
            request.authenticate =
                Some(InternalAuthenticateRequest { name, password: Bytes::new(), simple_token });
        }
        AuthRequest::UserAdd { name, password, no_password } => {
            request.auth_user_add = Some(LoggedUserAdd {
                name: name.clone(),
                password: Bytes::new(),
                options: Some(authpb::UserAddOptions { no_password: *no_password }),
                hashed_password: hashed(password.as_ref()),
            });
        }
        AuthRequest::UserDelete { name } => request.auth_user_delete = named(name),
        AuthRequest::UserGet { name } => request.auth_user_get = named(name),
        AuthRequest::UserChangePassword { name, password } => {
            let name = name.clone();
            let hashed_password = hashed(password.as_ref());
            request.auth_user_change_password =
                Some(LoggedChangePassword { name, password: Bytes::new(), hashed_password });
        }
        AuthRequest::UserGrantRole { user, role } => {
            request.auth_user_grant_role =
                Some(LoggedUserRole { user: user.clone(), role: role.clone() });
        }
        AuthRequest::UserRevokeRole { user, role } => {
            request.auth_user_revoke_role =
                Some(LoggedUserRole { user: user.clone(), role: role.clone() });
        }
        AuthRequest::UserList => request.auth_user_list = Some(AuthUserListRequest {}),
        AuthRequest::RoleList => request.auth_role_list = Some(AuthRoleListRequest {}),
        AuthRequest::RoleAdd { name } => request.auth_role_add = named(name),
        AuthRequest::RoleDelete { name } => request.auth_role_delete = named(name),
        AuthRequest::RoleGet { name } => request.auth_role_get = named(name),
        AuthRequest::RoleGrantPermission { name, permission } => {
            let permission = permission.clone().map(Into::into);
            request.auth_role_grant_permission =
                Some(LoggedGrantPermission { role: name.clone(), permission });
        }
        AuthRequest::RoleRevokePermission { name, key, range_end } => {
            let role = name.clone();
            let key = key.clone();
            let range_end = range_end.clone();
            request.auth_role_revoke_permission =
                Some(LoggedRevokePermission { role, key, range_end });
        }
    }
}

impl From<authpb::Permission> for Permission {
    fn from(permission: authpb::Permission) -> Permission {
        let authpb::Permission { perm_type, key, range_end } = permission;
        Permission { kind: PermissionKind::from_number(perm_type), key, range_end }
    }
}

impl From<Permission> for authpb::Permission {
    fn from(permission: Permission) -> authpb::Permission {
        let Permission { kind, key, range_end } = permission;
        authpb::Permission { perm_type: kind.number(), key, range_end }
    }
}
