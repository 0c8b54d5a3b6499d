//! Users, roles and permissions.
//!
//! A *role* permits to read or write keys and ranges; a *user* has roles. A user with the role `root` may do everything, and nobody else may change
//! users and roles. All of that is replicated, and is judged where an entry is applied ([`authorize`]): by the user who sent it, and by the *auth
//! revision* at which that user was authenticated. Each change of users and roles increments that revision.
//!
//! ```text
//!   entry ── header: user, auth revision ──▶ judge ──▶ apply
//!   read  ── user ─────────────────────────▶ judge ──▶ view
//! ```
//!
//! Passwords come here as hashes, and are compared elsewhere. Logins are not part of the state: each one is reported to the server's token store
//! ([`LoginEvent`]).
//!
//! Source: `server/auth/store.go` of etcd 3.5.33, whose order of checks this is.

mod answer;
mod authorize;
mod error;
pub(crate) mod frames;
mod login_event;
mod request;
mod reversed_range;
mod role;
mod spans;

pub use answer::{AuthAnswer, StoredPasswordHash};
pub(crate) use authorize::root;
pub use error::AuthError;
pub use login_event::LoginEvent;
pub use request::{AuthRequest, Caller, PasswordHash, PermissionQuery};
pub use role::{Permission, PermissionKind, Role};

use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Position, SmallMap};
use login_event::LoginEventQueue;

/// The user and the role that may do everything.
pub const ROOT: &[u8] = b"root";

/// A user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    /// What his password is compared with; empty if he has none.
    pub password: PasswordHash,
    /// What he is, in order. A role need not exist: `root` does not have to.
    pub roles: Vec<Bytes>,
    /// Whether he can never log in with a password; `None` of one who is older than that option.
    pub no_password: Option<bool>,
}

impl User {
    fn has_role(&self, role: &[u8]) -> bool {
        self.roles.iter().any(|has| has == role)
    }

    fn is_root(&self) -> bool {
        self.has_role(ROOT)
    }

    /// Takes a role from him; false if he did not have it.
    fn lose(&mut self, role: &[u8]) -> bool {
        let before = self.roles.len();
        self.roles.retain(|has| has != role);
        self.roles.len() < before
    }
}

/// All users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthStore {
    /// Whether rights are judged; `None`: they never were.
    pub switch: Option<bool>,
    /// How many changes there were, the first being that the store was made.
    pub revision: u64,
    /// By name.
    pub users: SmallMap<Bytes, User>,
    /// By name.
    pub roles: SmallMap<Bytes, Role>,
}

impl Default for AuthStore {
    fn default() -> AuthStore {
        AuthStore { switch: None, revision: 1, users: SmallMap::new(), roles: SmallMap::new() }
    }
}

impl AuthStore {
    /// Whether rights are judged.
    pub fn is_enabled(&self) -> bool {
        self.switch == Some(true)
    }
}

/// The auth store, and the queue of login events.
#[derive(Debug, Default)]
pub(crate) struct AuthStoreAndEvents {
    /// Views share it.
    pub(crate) store: Arc<AuthStore>,
    pub(crate) account: LoginEventQueue,
}

impl AuthStoreAndEvents {
    /// Carries out what was found to be permitted. `at`: the entry that says it.
    pub(crate) fn apply(&mut self, at: Position, request: AuthRequest) -> Result<AuthAnswer, AuthError> {
        if let AuthRequest::Authenticate { user, token } = request {
            // It changes nothing in the store, which is therefore not copied.
            self.store.check_login(&user)?;
            self.account.note(LoginEvent::In { user, token });
            // A token ends with the number of the last entry that its member had applied when it was given.
            return Ok(AuthAnswer::LoggedIn { revision: self.store.revision, after: at.index.saturating_sub(1) });
        }
        let (store, account) = (Arc::make_mut(&mut self.store), &mut self.account);
        match request {
            AuthRequest::Enable => store.enable(),
            AuthRequest::Disable => {
                if store.is_enabled() {
                    store.switch = Some(false);
                    store.changed();
                    account.note(LoginEvent::AllOut);
                }
                Ok(AuthAnswer::Done)
            }
            AuthRequest::Status => Ok(AuthAnswer::Status { enabled: store.is_enabled(), revision: store.revision }),
            AuthRequest::Authenticate { .. } => unreachable!("it was answered above"),
            AuthRequest::UserAdd { name, password, no_password } => store.add_user(name, password, no_password),
            AuthRequest::UserDelete { name } => {
                store.delete_user(&name)?;
                account.note(LoginEvent::Out { user: name });
                Ok(AuthAnswer::Done)
            }
            AuthRequest::UserChangePassword { name, password } => {
                store.change_password(&name, password)?;
                account.note(LoginEvent::Out { user: name });
                Ok(AuthAnswer::Done)
            }
            AuthRequest::UserGrantRole { user, role } => store.grant_role(&user, role),
            AuthRequest::UserRevokeRole { user, role } => store.revoke_role(&user, &role),
            AuthRequest::UserGet { name } => {
                let user = store.users.get(&name).ok_or(AuthError::UserNotFound)?;
                Ok(AuthAnswer::Names(user.roles.clone()))
            }
            AuthRequest::UserList => Ok(AuthAnswer::Names(store.users.keys().cloned().collect())),
            AuthRequest::RoleAdd { name } => store.add_role(name),
            AuthRequest::RoleDelete { name } => store.delete_role(&name),
            AuthRequest::RoleGet { name } => {
                let role = store.roles.get(&name).ok_or(AuthError::RoleNotFound)?;
                Ok(AuthAnswer::Permissions(role.permissions().to_vec()))
            }
            AuthRequest::RoleList => Ok(AuthAnswer::Names(store.roles.keys().cloned().collect())),
            AuthRequest::RoleGrantPermission { name, permission } => store.grant_permission(&name, permission),
            AuthRequest::RoleRevokePermission { name, key, range_end } => store.revoke_permission(&name, &key, &range_end),
        }
    }
}

impl AuthStore {
    fn changed(&mut self) {
        self.revision = self.revision.saturating_add(1);
    }

    fn done(&mut self) -> Result<AuthAnswer, AuthError> {
        self.changed();
        Ok(AuthAnswer::Done)
    }

    fn user_mut(&mut self, name: &[u8]) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }

    fn role_mut(&mut self, name: &[u8]) -> Result<&mut Role, AuthError> {
        self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)
    }

    /// Require a root user, so that auth can be disabled again.
    fn enable(&mut self) -> Result<AuthAnswer, AuthError> {
        if !self.is_enabled() {
            let root = self.users.get(ROOT).ok_or(AuthError::RootUserNotExist)?;
            if !root.is_root() {
                return Err(AuthError::RootRoleNotExist);
            }
            self.switch = Some(true);
        }
        Ok(AuthAnswer::Done)
    }

    /// Whether there is a user who may log in. His password was compared before.
    fn check_login(&self, name: &[u8]) -> Result<(), AuthError> {
        if !self.is_enabled() {
            return Err(AuthError::NotEnabled);
        }
        match self.users.get(name) {
            Some(user) if user.no_password != Some(true) => Ok(()),
            _ => Err(AuthError::Failed),
        }
    }

    /// What a password is to be compared with.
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

    fn add_user(&mut self, name: Bytes, password: Option<PasswordHash>, no_password: bool) -> Result<AuthAnswer, AuthError> {
        if name.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        if self.users.contains_key(&name) {
            return Err(AuthError::UserAlreadyExist);
        }
        let password = if no_password { PasswordHash::default() } else { owned_hash(password)? };
        self.users.insert(owned(&name), User { password, roles: Vec::new(), no_password: Some(no_password) });
        self.done()
    }

    fn delete_user(&mut self, name: &[u8]) -> Result<AuthAnswer, AuthError> {
        if self.is_enabled() && name == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        self.users.remove(name).ok_or(AuthError::UserNotFound)?;
        self.done()
    }

    fn change_password(&mut self, name: &[u8], password: Option<PasswordHash>) -> Result<AuthAnswer, AuthError> {
        let user = self.user_mut(name)?;
        user.password = match user.no_password {
            Some(true) => PasswordHash::default(),
            _ => owned_hash(password)?,
        };
        self.done()
    }

    fn grant_role(&mut self, user: &[u8], role: Bytes) -> Result<AuthAnswer, AuthError> {
        let exists = role == ROOT || self.roles.contains_key(&role);
        let user = self.user_mut(user)?;
        if !exists {
            return Err(AuthError::RoleNotFound);
        }
        match user.roles.binary_search(&role) {
            Ok(_) => Ok(AuthAnswer::Done),
            Err(place) => {
                user.roles.insert(place, owned(&role));
                self.done()
            }
        }
    }

    fn revoke_role(&mut self, name: &[u8], role: &[u8]) -> Result<AuthAnswer, AuthError> {
        if self.is_enabled() && name == ROOT && role == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        if !self.user_mut(name)?.lose(role) {
            return Err(AuthError::RoleNotGranted);
        }
        self.done()
    }

    fn add_role(&mut self, name: Bytes) -> Result<AuthAnswer, AuthError> {
        if name.is_empty() {
            return Err(AuthError::RoleEmpty);
        }
        if self.roles.contains_key(&name) {
            return Err(AuthError::RoleAlreadyExist);
        }
        self.roles.insert(owned(&name), Role::default());
        self.done()
    }

    fn delete_role(&mut self, name: &[u8]) -> Result<AuthAnswer, AuthError> {
        if self.is_enabled() && name == ROOT {
            return Err(AuthError::InvalidManagement);
        }
        self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
        for user in self.users.values_mut() {
            user.lose(name);
        }
        self.done()
    }

    fn grant_permission(&mut self, name: &[u8], permission: Option<Permission>) -> Result<AuthAnswer, AuthError> {
        let permission = permission.ok_or(AuthError::PermissionNotGiven)?;
        if !permission.is_valid() {
            return Err(AuthError::InvalidManagement);
        }
        let Permission { kind, key, range_end } = permission;
        self.role_mut(name)?.grant(Permission { kind, key: owned(&key), range_end: owned(&range_end) });
        self.done()
    }

    fn revoke_permission(&mut self, name: &[u8], key: &[u8], range_end: &[u8]) -> Result<AuthAnswer, AuthError> {
        if !self.role_mut(name)?.revoke(key, range_end) {
            return Err(AuthError::PermissionNotGranted);
        }
        self.done()
    }
}

/// An allocation of its own: a slice would keep alive the message that it came with.
fn owned(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

fn owned_hash(password: Option<PasswordHash>) -> Result<PasswordHash, AuthError> {
    password.map(|PasswordHash(hash)| PasswordHash(owned(&hash))).ok_or(AuthError::NoPasswordUser)
}
