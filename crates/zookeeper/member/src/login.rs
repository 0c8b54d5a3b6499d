//! SASL client authentication, and enforcement of required schemes.
//!
//! DIGEST-MD5 is verified here. Kerberos needs keytab files, so its tokens are passed to the driver, which returns a
//! [`KerberosOutcome`].

use crate::connection::{Connection, ConnectionStage};
use crate::{ConnectionEventKind, ConnectionId, Connections, DigestAlgorithm, ServerView};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::{vec, vec::Vec};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use sha1::{Digest, Sha1};
use znodes::{ErrorCode, Id};
use zookeeper_wire::client::{encode_header, encode_sasl, encode_sasl_failure};
use zookeeper_wire::digest_md5::CLIENTS;
use zookeeper_wire::opcode;

const SCHEME: &str = "sasl";

/// Client authentication settings.
#[derive(Clone, Default)]
pub struct LoginSettings {
    /// DIGEST-MD5 passwords by user name. `None` disables DIGEST-MD5.
    pub users: Option<BTreeMap<String, String>>,
    /// Whether clients authenticate with Kerberos instead of passwords.
    pub use_kerberos: bool,
    /// superUser, superUser.N: users with all permissions.
    pub super_users: Vec<String>,
    /// enforce.auth.schemes: clients must authenticate with one of these schemes. If empty, authentication is optional.
    pub required: Vec<String>,
    /// allowSaslFailedClients: a client that fails SASL stays connected, unauthenticated.
    pub allow_failed_clients: bool,
    /// DigestAuthenticationProvider.digestAlg.
    pub digest_algorithm: DigestAlgorithm,
    /// ensembleAuthName: the names that clients may expect. An empty list accepts any name. `None` disables the `ensemble` scheme.
    pub ensemble_names: Option<Vec<String>>,
    /// Unpredictable secret from which challenge nonces are derived.
    pub secret: [u8; 16],
}

/// Omits passwords and the secret.
impl core::fmt::Debug for LoginSettings {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let users: Option<Vec<&String>> = self.users.as_ref().map(|users| users.keys().collect());
        let LoginSettings { use_kerberos, super_users, required, allow_failed_clients, .. } = self;
        let mut debug = f.debug_struct("Logins");
        debug
            .field("users", &users)
            .field("by_tickets", use_kerberos)
            .field("super_users", super_users)
            .field("required", required);
        debug.field("failed_may_stay", allow_failed_clients).finish_non_exhaustive()
    }
}

/// The result of verifying a Kerberos token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KerberosOutcome {
    /// A token for the client, which responds with another.
    Challenge(Vec<u8>),
    /// The client authenticated under this name.
    Authenticated(String),
    /// Authentication failed for this reason.
    Rejected(String),
}

/// The stage of a client's login.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum LoginStage {
    /// Waiting for the first token, or the next Kerberos token.
    #[default]
    AwaitingToken,
    /// Waiting for the response to the challenge with this nonce.
    Challenged(String),
    /// The driver is verifying this request's token. Later requests wait, because they depend on the client's identity.
    Verifying { xid: i32 },
    /// Authentication succeeded or failed, and cannot be repeated (Java: "Server at illegal state").
    Finished,
}

impl Connections {
    /// Handles one SASL step (Java: `ZooKeeperServer.processSasl`).
    pub(crate) fn on_sasl(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, token: &Bytes) {
        let use_kerberos = self.settings.logins.use_kerberos;
        if self.settings.logins.users.is_none() && !use_kerberos {
            // Like a Java server without SASL configured: reply with no token, and add no identity.
            return self.reply_in_order(view, id, false, |out| encode_sasl(xid, None, out));
        }
        let nonce = self.nonce(id);
        let Some(connection) = self.get_mut(id) else { return };
        let result = match core::mem::replace(&mut connection.login, LoginStage::Finished) {
            LoginStage::AwaitingToken if use_kerberos => {
                connection.login = LoginStage::Verifying { xid };
                return self.tokens.push((id, token.clone()));
            }
            LoginStage::AwaitingToken => {
                let reply = CLIENTS.challenge(&nonce);
                connection.login = LoginStage::Challenged(nonce);
                return self.reply_in_order(view, id, false, |out| encode_sasl(xid, Some(reply.as_bytes()), out));
            }
            LoginStage::Challenged(nonce) => {
                let users = self.settings.logins.users.as_ref();
                CLIENTS.verify(&nonce, token, |user| users?.get(user).map(String::as_str))
            }
            LoginStage::Verifying { .. } => unreachable!("input is paused while a token is being verified"),
            LoginStage::Finished => Err("the SASL exchange has already finished"),
        };
        match result {
            Ok(verified) => self.accept_login(view, id, xid, verified.user, Some(verified.reply.as_bytes())),
            Err(reason) => self.reject_login(view, id, xid, reason),
        }
    }

    /// Whether there are tokens to [take](Connections::take_tokens).
    pub fn has_tokens(&self) -> bool {
        !self.tokens.is_empty()
    }

    /// Takes the queued Kerberos tokens. Each client is paused until [`Connections::on_token_verified`] is called for it.
    pub fn take_tokens(&mut self) -> Vec<(ConnectionId, Bytes)> {
        core::mem::take(&mut self.tokens)
    }

    /// Replies to a client's token and resumes processing its input.
    pub fn on_token_verified(&mut self, view: &ServerView<'_>, id: ConnectionId, outcome: KerberosOutcome) {
        self.with_view(view, |this| {
            let Some(connection) = this.get_mut(id).filter(|connection| connection.stage == ConnectionStage::Open) else {
                return;
            };
            let LoginStage::Verifying { xid } = connection.login else { return };
            connection.login =
                if matches!(outcome, KerberosOutcome::Challenge(_)) { LoginStage::AwaitingToken } else { LoginStage::Finished };
            match outcome {
                KerberosOutcome::Challenge(token) => {
                    this.reply_in_order(view, id, false, |out| encode_sasl(xid, Some(&token), out))
                }
                // The Java client waits for this final reply, which has no token (`ZooKeeperSaslClient.respondToServer`).
                KerberosOutcome::Authenticated(name) => this.accept_login(view, id, xid, name, None),
                KerberosOutcome::Rejected(reason) => this.reject_login(view, id, xid, &reason),
            }
            this.process_input(view, id);
            this.mark_dirty(id);
        });
    }

    fn accept_login(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, name: String, reply: Option<&[u8]>) {
        let mut ids = vec![Id { scheme: SCHEME.to_owned(), id: name }];
        // Java: `ZooKeeperServer.isSaslSuperUser`.
        if self.settings.logins.super_users.contains(&ids[0].id) {
            ids.push(Id { scheme: "super".to_owned(), id: String::new() });
        }
        if self.get(id).is_none_or(|connection| !connection.can_add_ids(&ids)) {
            return self.reject_login(view, id, xid, "the connection's identities exceed the count or size limit");
        }
        self.log_event(id, ConnectionEventKind::Authenticated { scheme: SCHEME.to_owned() });
        if let Some(connection) = self.get_mut(id) {
            ids.into_iter().for_each(|id| connection.add_id(id));
        }
        self.reply_in_order(view, id, false, |out| encode_sasl(xid, reply, out));
    }

    fn reject_login(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, reason: &str) {
        self.log_event(id, ConnectionEventKind::AuthenticationFailed { scheme: SCHEME.to_owned(), reason: reason.to_owned() });
        self.totals.auth_failed += 1;
        let is_required = self.settings.logins.required.iter().any(|scheme| scheme == SCHEME);
        if self.settings.logins.allow_failed_clients && !is_required {
            return self.reply_in_order(view, id, false, |out| encode_sasl(xid, None, out));
        }
        let error = if is_required { ErrorCode::SessionClosedRequireSaslAuth } else { ErrorCode::AuthFailed };
        self.reply_in_order(view, id, true, |out| encode_sasl_failure(xid, error.number(), out));
    }

    /// Returns an unpredictable nonce that is unique to the connection.
    fn nonce(&self, id: ConnectionId) -> String {
        let id_bytes = [id.slot.to_be_bytes(), id.generation.to_be_bytes()].concat();
        let session = self.get(id).map_or(0, |connection| connection.session).to_be_bytes();
        STANDARD.encode(Sha1::digest([&self.settings.logins.secret[..], &id_bytes, &session].concat()))
    }

    /// Whether a client may send this request. If authentication is required, an unauthenticated client may only authenticate (Java:
    /// `AuthenticationHelper.enforceAuthentication`). For any other request it gets an error and is disconnected.
    pub(crate) fn enforce_authentication(&mut self, view: &ServerView<'_>, id: ConnectionId, frame: &[u8]) -> bool {
        if self.get(id).is_none_or(|connection| self.has_required_login(connection)) {
            return true;
        }
        let Some((xid, rest)) = frame.split_first_chunk::<4>() else { return true };
        let op = rest.first_chunk::<4>().map(|op| i32::from_be_bytes(*op));
        if matches!(op, None | Some(opcode::AUTH | opcode::SASL)) {
            return true;
        }
        self.log_event(id, ConnectionEventKind::AuthenticationRequired);
        let (xid, error) = (i32::from_be_bytes(*xid), ErrorCode::SessionClosedRequireSaslAuth.number());
        self.reply_in_order(view, id, true, |out| encode_header(xid, 0, error, out));
        false
    }

    /// Whether the client has authenticated with a required scheme, or none is required.
    pub(crate) fn has_required_login(&self, connection: &Connection) -> bool {
        let required = &self.settings.logins.required;
        required.is_empty() || connection.ids.iter().any(|id| required.contains(&id.scheme))
    }
}
