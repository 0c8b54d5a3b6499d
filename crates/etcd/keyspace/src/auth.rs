//! Users, roles and permissions.
//!
//! A *role* grants read or write access to keys and ranges, and a *user* has roles. The `root` role
//! grants everything, and is required to manage users and roles. This state is replicated.
//! Permissions are checked at apply time ([`authorize`]), based on the calling user and the *auth
//! revision* at which that user authenticated. Each change to users or roles increments that
//! revision.
//!
//! ```text
//!   entry ── header: user, auth revision ──▶ authorize ──▶ apply
//!   read  ── user ─────────────────────────▶ authorize ──▶ view
//! ```
//!
//! Passwords arrive hashed and are verified elsewhere. Logins are not part of the state: each one
//! is reported to the server's token store ([`LoginEvent`]).
//!
//! The order of checks follows `server/auth/store.go` in etcd 3.5.33.

mod access;
mod authorize;
mod error;
pub(crate) mod frames;
mod login_event;
mod request;
mod response;
mod reversed_range;
mod role;
mod spans;

pub use access::AccessRules;
pub(crate) use authorize::root_caller;
pub use error::AuthError;
pub use login_event::LoginEvent;
pub use request::{AuthRequest, Caller, PasswordHash, PermissionQuery};
pub use response::{AuthResponse, StoredPasswordHash};
pub use role::{Permission, PermissionKind, Role};

use crate::GoRelease;
use crate::release::Fix;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Position, SmallMap};
use login_event::LoginEventQueue;

/// Name of the superuser and of its role.
pub const ROOT: &[u8] = b"root";

/// A user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    /// The password hash. Empty if the user has no password.
    pub password: PasswordHash,
    /// Sorted role names. `root` may be listed even if no such role exists.
    pub roles: Vec<Bytes>,
    /// Whether password authentication is disabled. `None` for users that predate this option.
    pub no_password: Option<bool>,
}

impl User {
    fn has_role(&self, role: &[u8]) -> bool {
        self.roles.iter().any(|granted| granted == role)
    }

    fn is_root(&self) -> bool {
        self.has_role(ROOT)
    }

    /// Returns false if the user did not have the role.
    fn remove_role(&mut self, role: &[u8]) -> bool {
        let before = self.roles.len();
        self.roles.retain(|granted| granted != role);
        self.roles.len() < before
    }
}

/// All users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthStore {
    /// Whether auth is enabled. `None` if it never has been.
    pub enabled: Option<bool>,
    /// The auth revision. Starts at 1 and increases with each change.
    pub revision: u64,
    /// Users by name.
    pub users: SmallMap<Bytes, User>,
    /// Roles by name.
    pub roles: SmallMap<Bytes, Role>,
}

impl Default for AuthStore {
    fn default() -> AuthStore {
        AuthStore { enabled: None, revision: 1, users: SmallMap::new(), roles: SmallMap::new() }
    }
}

impl AuthStore {
    /// Whether auth is enabled.
    pub fn is_enabled(&self) -> bool {
        self.enabled == Some(true)
    }
}

/// The auth store, and the queue of login events.
#[derive(Debug, Default)]
pub(crate) struct AuthStoreAndEvents {
    /// Shared with read views.
    pub(crate) store: Arc<AuthStore>,
    pub(crate) events: LoginEventQueue,
}

impl AuthStoreAndEvents {
    /// Applies an already authorized request from the entry at `position`.
    pub(crate) fn apply(
        &mut self,
        position: Position,
        release: Option<GoRelease>,
        request: AuthRequest,
        is_awaited: bool,
    ) -> Result<AuthResponse, AuthError> {
        // Requests that change nothing precede `Arc::make_mut`, which may copy the store.
        if let Some(response) = self.store.read(&request, is_awaited)? {
            return Ok(response);
        }
        if let AuthRequest::Authenticate { user, token } = request {
            self.store.check_login(&user)?;
            self.events.record_login(position, LoginEvent::TokenIssued { user, token });
            // A token's suffix is the member's applied index when the token was issued.
            return Ok(AuthResponse::Authenticated {
                revision: self.store.revision,
                prev_index: position.index.saturating_sub(1),
            });
        }
        let store = Arc::make_mut(&mut self.store);
        let events = &mut self.events;
        match request {
            AuthRequest::Enable => store.enable(),
            AuthRequest::Disable => {
                if store.is_enabled() {
                    store.enabled = Some(false);
                    store.bump_revision();
                    events.record(LoginEvent::AllTokensRevoked);
                }
                Ok(AuthResponse::Done)
            }
            AuthRequest::Status
            | AuthRequest::Authenticate { .. }
            | AuthRequest::UserGet { .. }
            | AuthRequest::UserList
            | AuthRequest::RoleGet { .. }
            | AuthRequest::RoleList => unreachable!("handled above"),
            AuthRequest::UserAdd { name, password, no_password } => {
                store.add_user(name, password, no_password)
            }
            AuthRequest::UserDelete { name } => {
                store.delete_user(&name)?;
                events.record(LoginEvent::TokensRevoked { user: name });
                Ok(AuthResponse::Done)
            }
            AuthRequest::UserChangePassword { name, password } => {
                store.change_password(&name, password)?;
                events.record(LoginEvent::TokensRevoked { user: name });
                Ok(AuthResponse::Done)
            }
            AuthRequest::UserGrantRole { user, role } => store.grant_role(&user, role),
            AuthRequest::UserRevokeRole { user, role } => store.revoke_role(&user, &role),
            AuthRequest::RoleAdd { name } => store.add_role(name),
            AuthRequest::RoleDelete { name } => store.delete_role(&name),
            AuthRequest::RoleGrantPermission { name, permission } => {
                store.grant_permission(&name, permission, release)
            }
            AuthRequest::RoleRevokePermission { name, key, range_end } => {
                store.revoke_permission(&name, &key, &range_end)
            }
        }
    }
}

impl AuthStore {
    /// Serves a request that only reads, and returns `None` for any other. A list is built only if
    /// it `is_awaited`.
    fn read(
        &self,
        request: &AuthRequest,
        is_awaited: bool,
    ) -> Result<Option<AuthResponse>, AuthError> {
        let limit = if is_awaited { usize::MAX } else { 0 };
        let names = |names: &mut dyn Iterator<Item = &Bytes>| {
            AuthResponse::Names(names.take(limit).cloned().collect())
        };
        Ok(Some(match request {
            AuthRequest::Status => {
                AuthResponse::Status { enabled: self.is_enabled(), revision: self.revision }
            }
            AuthRequest::UserGet { name } => {
                names(&mut self.users.get(name).ok_or(AuthError::UserNotFound)?.roles.iter())
            }
            AuthRequest::UserList => names(&mut self.users.keys()),
            AuthRequest::RoleGet { name } => {
                let role = self.roles.get(name).ok_or(AuthError::RoleNotFound)?;
                AuthResponse::Permissions(role.permissions().iter().take(limit).cloned().collect())
            }
            AuthRequest::RoleList => names(&mut self.roles.keys()),
            _ => return Ok(None),
        }))
    }

    fn bump_revision(&mut self) {
        self.revision = self.revision.saturating_add(1);
    }

    fn commit_change(&mut self) -> Result<AuthResponse, AuthError> {
        self.bump_revision();
        Ok(AuthResponse::Done)
    }

    fn user_mut(&mut self, name: &[u8]) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }

    fn role_mut(&mut self, name: &[u8]) -> Result<&mut Role, AuthError> {
        self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)
    }

    /// Require a root user, so that auth can be disabled again.
    fn enable(&mut self) -> Result<AuthResponse, AuthError> {
        if !self.is_enabled() {
            let root = self.users.get(ROOT).ok_or(AuthError::RootUserNotExist)?;
            if !root.is_root() {
                return Err(AuthError::RootRoleNotExist);
            }
            self.enabled = Some(true);
        }
        Ok(AuthResponse::Done)
    }

    /// Checks that the user exists and may authenticate. The password has already been verified.
    fn check_login(&self, name: &[u8]) -> Result<(), AuthError> {
        if !self.is_enabled() {
            return Err(AuthError::NotEnabled);
        }
        match self.users.get(name) {
            Some(user) if user.no_password != Some(true) => Ok(()),
            _ => Err(AuthError::Failed),
        }
    }

    /// Returns the hash to verify a user's password against.
    pub(crate) fn credentials(&self, name: &[u8]) -> Result<StoredPasswordHash, AuthError> {
        if !self.is_enabled() {
            return Err(AuthError::NotEnabled);
        }
        let user = self.users.get(name).ok_or(AuthError::Failed)?;
        if user.no_password == Some(true) {
            return Err(AuthError::NoPasswordUser);
        }
        Ok(StoredPasswordHash { password: user.password.clone(), revision: self.revision })
    }

    fn add_user(
        &mut self,
        name: Bytes,
        password: Option<PasswordHash>,
        no_password: bool,
    ) -> Result<AuthResponse, AuthError> {
        if name.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        if self.users.contains_key(&name) {
            return Err(AuthError::UserAlreadyExist);
        }
        let password = if no_password { PasswordHash::default() } else { owned_hash(password)? };
        self.users.insert(
            owned(&name),
            User { password, roles: Vec::new(), no_password: Some(no_password) },
        );
        self.commit_change()
    }

    fn delete_user(&mut self, name: &[u8]) -> Result<AuthResponse, AuthError> {
        if self.is_enabled() && name == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        self.users.remove(name).ok_or(AuthError::UserNotFound)?;
        self.commit_change()
    }

    fn change_password(
        &mut self,
        name: &[u8],
        password: Option<PasswordHash>,
    ) -> Result<AuthResponse, AuthError> {
        let user = self.user_mut(name)?;
        user.password = match user.no_password {
            Some(true) => PasswordHash::default(),
            _ => owned_hash(password)?,
        };
        self.commit_change()
    }

    fn grant_role(&mut self, user: &[u8], role: Bytes) -> Result<AuthResponse, AuthError> {
        let exists = role == ROOT || self.roles.contains_key(&role);
        let user = self.user_mut(user)?;
        if !exists {
            return Err(AuthError::RoleNotFound);
        }
        match user.roles.binary_search(&role) {
            Ok(_) => Ok(AuthResponse::Done),
            Err(index) => {
                user.roles.insert(index, owned(&role));
                self.commit_change()
            }
        }
    }

    fn revoke_role(&mut self, name: &[u8], role: &[u8]) -> Result<AuthResponse, AuthError> {
        if self.is_enabled() && name == ROOT && role == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        if !self.user_mut(name)?.remove_role(role) {
            return Err(AuthError::RoleNotGranted);
        }
        self.commit_change()
    }

    fn add_role(&mut self, name: Bytes) -> Result<AuthResponse, AuthError> {
        if name.is_empty() {
            return Err(AuthError::RoleEmpty);
        }
        if self.roles.contains_key(&name) {
            return Err(AuthError::RoleAlreadyExist);
        }
        self.roles.insert(owned(&name), Role::default());
        self.commit_change()
    }

    fn delete_role(&mut self, name: &[u8]) -> Result<AuthResponse, AuthError> {
        if self.is_enabled() && name == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
        for user in self.users.values_mut() {
            user.remove_role(name);
        }
        self.commit_change()
    }

    fn grant_permission(
        &mut self,
        name: &[u8],
        permission: Option<Permission>,
        release: Option<GoRelease>,
    ) -> Result<AuthResponse, AuthError> {
        let permission = permission.ok_or(AuthError::PermissionNotGiven)?;
        if !permission.is_valid() && !Fix::ValidPermissions.is_missing_in(release) {
            return Err(AuthError::InvalidManagement);
        }
        let Permission { kind, key, range_end } = permission;
        self.role_mut(name)?.grant(Permission {
            kind,
            key: owned(&key),
            range_end: owned(&range_end),
        });
        self.commit_change()
    }

    fn revoke_permission(
        &mut self,
        name: &[u8],
        key: &[u8],
        range_end: &[u8],
    ) -> Result<AuthResponse, AuthError> {
        if !self.role_mut(name)?.revoke(key, range_end) {
            return Err(AuthError::PermissionNotGranted);
        }
        self.commit_change()
    }
}

/// Copies the bytes, since a slice would keep the entire request message alive.
fn owned(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

fn owned_hash(password: Option<PasswordHash>) -> Result<PasswordHash, AuthError> {
    password.map(|PasswordHash(hash)| PasswordHash(owned(&hash))).ok_or(AuthError::NoPasswordUser)
}
