//! SASL client authentication, and enforcement of required schemes.
//!
//! DIGEST-MD5 is verified here. Kerberos needs keytab files, so its tokens are passed to the driver, which returns a
//! [`KerberosOutcome`].

use crate::connection::{Connection, ConnectionStage};
use crate::{ConnectionEventKind, ConnectionId, Connections, ServerView};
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
    pub by_tickets: bool,
    /// superUser, superUser.N: users with all permissions.
    pub super_users: Vec<String>,
    /// enforce.auth.schemes: clients must authenticate with one of these schemes. If empty, authentication is optional.
    pub required: Vec<String>,
    /// allowSaslFailedClients: a client that fails SASL stays connected, unauthenticated.
    pub failed_may_stay: bool,
    /// Unpredictable secret from which challenge nonces are derived.
    pub secret: [u8; 16],
}

/// Omits passwords and the secret.
impl core::fmt::Debug for LoginSettings {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let users: Option<Vec<&String>> = self.users.as_ref().map(|users| users.keys().collect());
        let LoginSettings { by_tickets, super_users, required, failed_may_stay, .. } = self;
        let mut shown = f.debug_struct("Logins");
        shown
            .field("users", &users)
            .field("by_tickets", by_tickets)
            .field("super_users", super_users)
            .field("required", required);
        shown.field("failed_may_stay", failed_may_stay).finish_non_exhaustive()
    }
}

/// The result of verifying a Kerberos token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KerberosOutcome {
    /// A token for the client, which responds with another.
    Asks(Vec<u8>),
    /// The client authenticated under this name.
    Proven(String),
    /// Authentication failed for this reason.
    Refused(String),
}

/// The stage of a client's login.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum LoginStage {
    /// Waiting for the first token, or the next Kerberos token.
    #[default]
    Begins,
    /// Waiting for the response to the challenge with this nonce.
    Challenged(String),
    /// The driver is verifying this request's token. Later requests wait, because they depend on the client's identity.
    Judged { xid: i32 },
    /// Authentication succeeded or failed, and cannot be repeated (Java: "Server at illegal state").
    Over,
}

impl Connections {
    /// Handles one SASL step (Java: `ZooKeeperServer.processSasl`).
    pub(crate) fn log_in(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, token: &Bytes) {
        let by_tickets = self.settings.logins.by_tickets;
        if self.settings.logins.users.is_none() && !by_tickets {
            // Like a Java server without SASL configured: reply with no token, and add no identity.
            return self.answer_in_turn(view, id, false, |out| encode_sasl(xid, None, out));
        }
        let nonce = self.nonce(id);
        let Some(connection) = self.get_mut(id) else { return };
        let judged = match core::mem::replace(&mut connection.login, LoginStage::Over) {
            LoginStage::Begins if by_tickets => {
                connection.login = LoginStage::Judged { xid };
                return self.tokens.push((id, token.clone()));
            }
            LoginStage::Begins => {
                let reply = CLIENTS.challenge(&nonce);
                connection.login = LoginStage::Challenged(nonce);
                return self.answer_in_turn(view, id, false, |out| encode_sasl(xid, Some(reply.as_bytes()), out));
            }
            LoginStage::Challenged(nonce) => {
                let users = self.settings.logins.users.as_ref();
                CLIENTS.judge(&nonce, token, |user| users?.get(user).map(String::as_str))
            }
            LoginStage::Judged { .. } => unreachable!("input is paused while a token is being verified"),
            LoginStage::Over => Err("the SASL exchange has already finished"),
        };
        match judged {
            Ok(proven) => self.admit(view, id, xid, proven.user, Some(proven.reply.as_bytes())),
            Err(why) => self.refuse_login(view, id, xid, why),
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
    pub fn judged(&mut self, view: &ServerView<'_>, id: ConnectionId, verdict: KerberosOutcome) {
        self.act(view, |it| {
            let Some(connection) = it.get_mut(id).filter(|connection| connection.stage == ConnectionStage::Open) else { return };
            let LoginStage::Judged { xid } = connection.login else { return };
            connection.login = if matches!(verdict, KerberosOutcome::Asks(_)) { LoginStage::Begins } else { LoginStage::Over };
            match verdict {
                KerberosOutcome::Asks(token) => it.answer_in_turn(view, id, false, |out| encode_sasl(xid, Some(&token), out)),
                // The Java client waits for this final reply, which has no token (`ZooKeeperSaslClient.respondToServer`).
                KerberosOutcome::Proven(name) => it.admit(view, id, xid, name, None),
                KerberosOutcome::Refused(why) => it.refuse_login(view, id, xid, &why),
            }
            it.proceed(view, id);
            it.mark(id);
        });
    }

    fn admit(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, name: String, reply: Option<&[u8]>) {
        let mut ids = vec![Id { scheme: SCHEME.to_owned(), id: name }];
        // Java: `ZooKeeperServer.isSaslSuperUser`.
        if self.settings.logins.super_users.contains(&ids[0].id) {
            ids.push(Id { scheme: "super".to_owned(), id: String::new() });
        }
        if self.get(id).is_none_or(|connection| !connection.may_also_be(&ids)) {
            return self.refuse_login(view, id, xid, "the connection's identities exceed the count or size limit");
        }
        self.note(id, ConnectionEventKind::Authenticated { scheme: SCHEME.to_owned() });
        if let Some(connection) = self.get_mut(id) {
            ids.into_iter().for_each(|id| connection.is_also(id));
        }
        self.answer_in_turn(view, id, false, |out| encode_sasl(xid, reply, out));
    }

    fn refuse_login(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, why: &str) {
        self.note(id, ConnectionEventKind::AuthenticationFailed { scheme: SCHEME.to_owned(), why: why.to_owned() });
        self.totals.auth_failed += 1;
        let is_required = self.settings.logins.required.iter().any(|scheme| scheme == SCHEME);
        if self.settings.logins.failed_may_stay && !is_required {
            return self.answer_in_turn(view, id, false, |out| encode_sasl(xid, None, out));
        }
        let error = if is_required { ErrorCode::SessionClosedRequireSaslAuth } else { ErrorCode::AuthFailed };
        self.answer_in_turn(view, id, true, |out| encode_sasl_failure(xid, error.number(), out));
    }

    /// Returns an unpredictable nonce that is unique to the connection.
    fn nonce(&self, id: ConnectionId) -> String {
        let place = [id.place.to_be_bytes(), id.turn.to_be_bytes()].concat();
        let session = self.get(id).map_or(0, |connection| connection.session).to_be_bytes();
        STANDARD.encode(Sha1::digest([&self.settings.logins.secret[..], &place, &session].concat()))
    }

    /// Whether a client may send this request. If authentication is required, an unauthenticated client may only authenticate (Java:
    /// `AuthenticationHelper.enforceAuthentication`). For any other request it gets an error and is disconnected.
    pub(crate) fn is_known(&mut self, view: &ServerView<'_>, id: ConnectionId, frame: &[u8]) -> bool {
        if self.get(id).is_none_or(|connection| self.has_required_login(connection)) {
            return true;
        }
        let Some((xid, rest)) = frame.split_first_chunk::<4>() else { return true };
        let op = rest.first_chunk::<4>().map(|op| i32::from_be_bytes(*op));
        if matches!(op, None | Some(opcode::AUTH | opcode::SASL)) {
            return true;
        }
        self.note(id, ConnectionEventKind::Unknown);
        let (xid, error) = (i32::from_be_bytes(*xid), ErrorCode::SessionClosedRequireSaslAuth.number());
        self.answer_in_turn(view, id, true, |out| encode_header(xid, 0, error, out));
        false
    }

    /// Whether the client has authenticated with a required scheme, or none is required.
    pub(crate) fn has_required_login(&self, connection: &Connection) -> bool {
        let required = &self.settings.logins.required;
        required.is_empty() || connection.ids.iter().any(|id| required.contains(&id.scheme))
    }
}
