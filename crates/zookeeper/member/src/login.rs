//! SASL logins of clients, and enforcement of authentication.
//!
//! DIGEST-MD5 is judged here. Tokens of Kerberos need keys in files, so they are handed to the driver, which brings back a [`KerberosOutcome`].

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

/// How clients log in, and whether they have to.
#[derive(Clone, Default)]
pub struct LoginSettings {
    /// The passwords of those who may log in with DIGEST-MD5. `None`: DIGEST-MD5 is off.
    pub users: Option<BTreeMap<String, String>>,
    /// Clients log in with Kerberos, and not with passwords.
    pub by_tickets: bool,
    /// superUser, superUser.N: these may do everything.
    pub super_users: Vec<String>,
    /// enforce.auth.schemes: a client is served only if it is known by one of these schemes. Empty: everybody is.
    pub required: Vec<String>,
    /// allowSaslFailedClients: a client that fails to log in may stay, as nobody.
    pub failed_may_stay: bool,
    /// What no client can guess. Challenges are made of it.
    pub secret: [u8; 16],
}

/// Without a password.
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
    /// The client is sent this token, and answers with another one.
    Asks(Vec<u8>),
    /// It has logged in, and is known by this name.
    Proven(String),
    /// It has failed to, for this reason.
    Refused(String),
}

/// The stage of a client's login.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum LoginStage {
    /// It is to send its first token, or its next one of Kerberos.
    #[default]
    Begins,
    /// It is to answer the challenge with this nonce.
    Challenged(String),
    /// The driver has the token of this request. What the client asks next waits for the verdict: it depends on who asks.
    Judged { xid: i32 },
    /// It has logged in, or failed to. There is no second time (Java: "Server at illegal state").
    Over,
}

impl Connections {
    /// A step of SASL (Java: `ZooKeeperServer.processSasl`).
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
            LoginStage::Judged { .. } => unreachable!("a client is not heard while its token is judged"),
            LoginStage::Over => Err("it has logged in already, or failed to"),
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

    /// The tokens of Kerberos that came since this was last asked. Each client waits until its own is [judged](Connections::judged).
    pub fn take_tokens(&mut self) -> Vec<(ConnectionId, Bytes)> {
        core::mem::take(&mut self.tokens)
    }

    /// Answers a client's token, and goes on with what it has sent since.
    pub fn judged(&mut self, view: &ServerView<'_>, id: ConnectionId, verdict: KerberosOutcome) {
        self.act(view, |it| {
            let Some(connection) = it.get_mut(id).filter(|connection| connection.stage == ConnectionStage::Open) else { return };
            let LoginStage::Judged { xid } = connection.login else { return };
            connection.login = if matches!(verdict, KerberosOutcome::Asks(_)) { LoginStage::Begins } else { LoginStage::Over };
            match verdict {
                KerberosOutcome::Asks(token) => it.answer_in_turn(view, id, false, |out| encode_sasl(xid, Some(&token), out)),
                // Java's client waits for this answer without a token (`ZooKeeperSaslClient.respondToServer`).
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
            return self.refuse_login(view, id, xid, "one client cannot be so many");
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

    /// No two connections get the same, and nobody knows it before.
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

    /// Whether a client is known by one of the schemes that are required, if any are.
    pub(crate) fn has_required_login(&self, connection: &Connection) -> bool {
        let required = &self.settings.logins.required;
        required.is_empty() || connection.ids.iter().any(|id| required.contains(&id.scheme))
    }
}
