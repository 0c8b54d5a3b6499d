//! Simple tokens: a 16-letter random prefix plus the applied index of the issuing member (etcd:
//! simple_token.go).
//!
//! Every login goes through the Raft log, so all members know every token. Each member expires idle
//! tokens by its local clock.

use super::TokenKind;
use bytes::Bytes;
use keyspace::{AccessRules, AuthStore, Caller, LoginEvent};
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};
use tls::crypto::{Hash, random_bytes};
use tokio::sync::watch;

const PREFIX_LEN: usize = 16;
const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// Minimum table size at which expired tokens are purged.
const PURGE_THRESHOLD_MIN: usize = 1024;

/// This member's record of authenticated users, and whether authentication is enabled.
pub(crate) struct Authenticator {
    kind: TokenKind,
    enabled: AtomicBool,
    alarmed: AtomicBool,
    revision: AtomicU64,
    rules: watch::Sender<Arc<AccessRules>>,
    tokens: Mutex<SimpleTokenTable>,
    ttl: Duration,
}

#[derive(Default)]
struct SimpleTokenTable {
    /// Keyed by token prefix.
    entries: HashMap<Bytes, SimpleTokenEntry>,
    /// Table size that triggers the next purge of expired tokens.
    purge_threshold: usize,
}

struct SimpleTokenEntry {
    user: Bytes,
    expires_at: Instant,
}

/// The user of a long call, once its token has been found valid.
#[derive(Default)]
pub(crate) struct RetainedLogin(OnceLock<Caller>);

/// The result of looking up a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TokenLookup {
    /// The token is valid. `revision` is its auth revision, if it carries one.
    User {
        name: Bytes,
        revision: Option<u64>,
    },
    /// The token is unknown to this member. Another member may have issued it at applied index
    /// `issued_index`.
    Unknown {
        issued_index: u64,
    },
    Invalid,
}

impl Authenticator {
    /// Simple tokens expire after being idle for `ttl`.
    pub(crate) fn new(kind: TokenKind, ttl: Duration, store: &AuthStore) -> Authenticator {
        Authenticator {
            kind,
            enabled: store.is_enabled().into(),
            alarmed: false.into(),
            revision: store.revision.into(),
            rules: watch::Sender::new(Arc::new(AccessRules::new(store))),
            tokens: Mutex::default(),
            ttl,
        }
    }

    /// Whether authentication is enabled.
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Acquire)
    }

    /// Whether an alarm is active, in which case Go members may skip permission checks.
    pub(crate) fn has_alarm(&self) -> bool {
        self.alarmed.load(Ordering::Acquire)
    }

    pub(crate) fn set_alarmed(&self, raised: bool) {
        self.alarmed.store(raised, Ordering::Release);
    }

    /// The auth revision.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Subscribes to the users and roles.
    pub(crate) fn rules(&self) -> watch::Receiver<Arc<AccessRules>> {
        self.rules.subscribe()
    }

    /// Updates the tokens and the cached auth state after entries were applied.
    pub(crate) fn apply(&self, store: &AuthStore, events: Vec<LoginEvent>) {
        for event in events {
            match event {
                LoginEvent::TokenIssued { user, token } if !token.is_empty() => {
                    self.insert_token(&user, &token)
                }
                LoginEvent::TokenIssued { .. } => {}
                LoginEvent::TokensRevoked { user } => {
                    self.tokens().entries.retain(|_, login| login.user != user)
                }
                LoginEvent::AllTokensRevoked => self.clear_tokens(),
            }
        }

        if (store.revision, store.is_enabled()) == (self.revision(), self.is_enabled()) {
            return;
        }
        let updated = Arc::new(self.rules.borrow().updated(store));
        // Under the channel's lock, so that a reader who sees one of the three sees them all.
        self.rules.send_modify(|rules| {
            *rules = updated;
            self.revision.store(store.revision, Ordering::Release);
            self.enabled.store(store.is_enabled(), Ordering::Release);
        });
    }

    /// Invalidates all simple tokens. This is needed when the state is replaced, because the
    /// skipped logins and revocations are unknown. Clients reauthenticate automatically.
    pub(crate) fn clear_tokens(&self) {
        self.tokens().entries.clear();
    }

    fn insert_token(&self, user: &Bytes, token: &Bytes) {
        let now = Instant::now();
        let mut tokens = self.tokens();
        if tokens.entries.len() >= tokens.purge_threshold.max(PURGE_THRESHOLD_MIN) {
            tokens.entries.retain(|_, login| login.expires_at > now);
            tokens.purge_threshold = tokens.entries.len() * 2;
        }
        // Copy the bytes, because slices would keep the whole log entry alive.
        let login =
            SimpleTokenEntry { user: Bytes::copy_from_slice(user), expires_at: now + self.ttl };
        tokens.entries.insert(Bytes::copy_from_slice(token), login);
    }

    /// Resolves a token to its user, and extends the lifetime of a simple token.
    pub(crate) fn lookup(&self, token: &str) -> TokenLookup {
        if let TokenKind::Jwt(keys) = &self.kind {
            let Some((name, revision)) = keys.user_of(token) else { return TokenLookup::Invalid };
            // A member does not know when the passwords that it started with were set, so the token
            // names its password.
            let has_old_password = revision < self.revision()
                && keys
                    .password_id_of(token)
                    .is_some_and(|issued_for| issued_for != self.password_id(&name));
            if has_old_password || self.is_login_revoked(&name, revision) {
                return TokenLookup::Invalid;
            }
            return TokenLookup::User { name, revision: Some(revision) };
        }
        let Some((prefix, index)) = token.split_once('.') else { return TokenLookup::Invalid };
        let Ok(issued_index) = index.parse() else { return TokenLookup::Invalid };
        let now = Instant::now();
        let mut tokens = self.tokens();
        match tokens.entries.get_mut(prefix.as_bytes()) {
            Some(login) if login.expires_at > now => {
                login.expires_at = now + self.ttl;
                TokenLookup::User { name: login.user.clone(), revision: None }
            }
            Some(_) => {
                tokens.entries.remove(prefix.as_bytes());
                TokenLookup::Invalid
            }
            None => TokenLookup::Unknown { issued_index },
        }
    }

    /// Like [`Self::lookup`], for a long call. Once its token was valid, neither an expiry nor a
    /// change to another user affects it.
    pub(crate) fn lookup_retained(&self, token: &str, retained: &RetainedLogin) -> TokenLookup {
        // Read before the lookup, so that a password change in between counts as later than the
        // login.
        let current = self.revision();
        let lookup = self.lookup(token);
        if let TokenLookup::User { name, revision } = &lookup
            && revision.is_none_or(|revision| revision >= current)
        {
            retained.0.get_or_init(|| Caller {
                user: name.clone(),
                revision: revision.unwrap_or(current),
            });
        }

        match retained.0.get() {
            None => lookup,
            Some(login) if self.is_login_revoked(&login.user, login.revision) => {
                TokenLookup::Invalid
            }
            Some(login) => TokenLookup::User { name: login.user.clone(), revision: None },
        }
    }

    /// Whether a token may have been issued for an earlier password, although [`Self::lookup`]
    /// accepts it. That is possible for Go's JWTs, which do not name their password.
    pub(crate) fn may_have_old_password(&self, token: &str) -> bool {
        let TokenKind::Jwt(keys) = &self.kind else { return false };
        let Some((name, revision)) = keys.user_of(token) else { return false };
        revision < self.revision()
            && keys.password_id_of(token).is_none()
            && !self.rules.borrow().has_kept_password(&name, revision)
    }

    fn is_login_revoked(&self, user: &Bytes, revision: u64) -> bool {
        revision < self.revision() && self.rules.borrow().is_login_revoked(user, revision)
    }

    /// Identifies a user's current password. It gives no way to test a guess, which would need the
    /// salt in the password's hash.
    fn password_id(&self, user: &[u8]) -> String {
        let rules = self.rules.borrow().clone();
        let digest = rules
            .password(user)
            .and_then(|hash| Hash::Sha256.hmac(user, &hash.0).ok())
            .unwrap_or_default();
        digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
    }

    /// Generates the random prefix of a simple token. Empty for JWTs, which members do not store.
    pub(crate) fn generate_prefix(&self) -> Bytes {
        if matches!(self.kind, TokenKind::Jwt(_)) {
            return Bytes::new();
        }
        let mut prefix = Vec::with_capacity(PREFIX_LEN);
        while prefix.len() < PREFIX_LEN {
            let random: [u8; 2 * PREFIX_LEN] = random_bytes();
            // Rejection sampling avoids modulo bias.
            let unbiased = random
                .into_iter()
                .filter(|&byte| usize::from(byte) < 256 / ALPHABET.len() * ALPHABET.len());
            prefix.extend(
                unbiased
                    .map(|byte| ALPHABET[usize::from(byte) % ALPHABET.len()])
                    .take(PREFIX_LEN - prefix.len()),
            );
        }
        prefix.into()
    }

    /// Builds the complete token for an authenticated user. The error text is etcd's.
    pub(crate) fn issue_token(
        &self,
        prefix: &Bytes,
        user: &str,
        revision: u64,
        issued_index: u64,
    ) -> Result<String, &'static str> {
        match &self.kind {
            TokenKind::Simple => Ok(format!("{}.{issued_index}", String::from_utf8_lossy(prefix))),
            TokenKind::Jwt(keys) => keys.token(user, revision, &self.password_id(user.as_bytes())),
        }
    }

    fn tokens(&self) -> MutexGuard<'_, SimpleTokenTable> {
        self.tokens.lock().expect("lock is not poisoned")
    }
}

/// Omits the tokens.
impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator")
            .field("enabled", &self.enabled)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authenticator(ttl: Duration) -> Authenticator {
        Authenticator::new(TokenKind::Simple, ttl, &AuthStore::default())
    }

    fn store(revision: u64, password: &'static str) -> AuthStore {
        let alice = keyspace::User {
            password: keyspace::PasswordHash(password.into()),
            ..Default::default()
        };
        let users = [("alice".into(), alice)].into_iter().collect();
        AuthStore { revision, users, ..AuthStore::default() }
    }

    fn with_jwts(revision: u64, password: &'static str) -> Authenticator {
        let ttl = Duration::from_secs(600);
        let keys = crate::auth::JwtKeys::new("HS256", None, Some(&[b's'; 64]), ttl).unwrap();
        Authenticator::new(TokenKind::Jwt(keys.into()), Duration::ZERO, &store(revision, password))
    }

    fn log_in(authenticator: &Authenticator, user: &'static str) -> String {
        let token = authenticator.generate_prefix();
        authenticator.apply(
            &AuthStore::default(),
            vec![LoginEvent::TokenIssued { user: user.into(), token: token.clone() }],
        );
        authenticator.issue_token(&token, user, 1, 7).unwrap()
    }

    #[test]
    fn token_is_valid_until_revoked() {
        let authenticator = authenticator(Duration::from_secs(60));
        let alice = log_in(&authenticator, "alice");
        let bob = log_in(&authenticator, "bob");
        assert_eq!(alice.len(), PREFIX_LEN + ".7".len());
        let user = |name: &'static str| TokenLookup::User { name: name.into(), revision: None };
        assert_eq!(
            (authenticator.lookup(&alice), authenticator.lookup(&bob)),
            (user("alice"), user("bob"))
        );
        authenticator
            .apply(&AuthStore::default(), vec![LoginEvent::TokensRevoked { user: "alice".into() }]);
        assert_eq!(
            (authenticator.lookup(&alice), authenticator.lookup(&bob)),
            (TokenLookup::Unknown { issued_index: 7 }, user("bob"))
        );
        authenticator.apply(&AuthStore::default(), vec![LoginEvent::AllTokensRevoked]);
        assert_eq!(authenticator.lookup(&bob), TokenLookup::Unknown { issued_index: 7 });
        for malformed in ["", ".", ".7", "a", "a.b", "a.7.8"] {
            assert!(
                matches!(
                    authenticator.lookup(malformed),
                    TokenLookup::Invalid | TokenLookup::Unknown { .. }
                ),
                "{malformed}"
            );
        }
    }

    #[test]
    fn idle_tokens_expire() {
        let authenticator = authenticator(Duration::ZERO);
        let token = log_in(&authenticator, "alice");
        assert_eq!(authenticator.lookup(&token), TokenLookup::Invalid);
        for _ in 0..3 * PURGE_THRESHOLD_MIN {
            log_in(&authenticator, "bob");
        }
        assert!(authenticator.tokens().entries.len() <= PURGE_THRESHOLD_MIN);
    }

    #[test]
    fn retained_login_outlasts_its_token_but_not_its_password() {
        let authenticator =
            Authenticator::new(TokenKind::Simple, Duration::from_secs(600), &store(1, "old"));
        let token = log_in(&authenticator, "alice");
        let retained = RetainedLogin::default();
        authenticator.lookup_retained(&token, &retained);

        authenticator.clear_tokens();
        authenticator.apply(&store(2, "old"), Vec::new());
        assert_eq!(
            authenticator.lookup_retained(&token, &retained),
            TokenLookup::User { name: "alice".into(), revision: None }
        );

        authenticator.apply(&store(3, "new"), Vec::new());
        assert_eq!(authenticator.lookup_retained(&token, &retained), TokenLookup::Invalid);
    }

    #[test]
    fn restarted_member_rejects_a_jwt_of_an_earlier_password() {
        let token = with_jwts(1, "old").issue_token(&Bytes::new(), "alice", 1, 7).unwrap();

        assert_eq!(
            with_jwts(2, "old").lookup(&token),
            TokenLookup::User { name: "alice".into(), revision: Some(1) }
        );
        assert_eq!(with_jwts(2, "new").lookup(&token), TokenLookup::Invalid);
    }

    #[test]
    fn jwt_of_go_is_in_doubt_if_the_member_missed_a_change() {
        // Alice's token of auth revision 7.
        let mut tokens = include_str!("jwt/keys/tokens.txt").lines();
        let token = tokens.find_map(|line| line.strip_prefix("HS256 ")).unwrap();

        let running = with_jwts(7, "old");
        running.apply(&store(8, "old"), Vec::new());
        assert!(!running.may_have_old_password(token));

        let restarted = with_jwts(8, "new");
        assert!(restarted.may_have_old_password(token));

        let caught_up = with_jwts(5, "old");
        caught_up.apply(&store(8, "new"), Vec::new());
        assert!(caught_up.may_have_old_password(token));
    }

    #[test]
    fn jwt_login_stores_no_empty_token() {
        let authenticator = authenticator(Duration::from_secs(60));
        authenticator.apply(
            &AuthStore::default(),
            vec![LoginEvent::TokenIssued { user: "alice".into(), token: Bytes::new() }],
        );
        assert_eq!(authenticator.lookup(".7"), TokenLookup::Unknown { issued_index: 7 });
    }
}
