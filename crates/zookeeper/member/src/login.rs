//! SASL client authentication, and enforcement of required schemes.
//!
//! DIGEST-MD5 is verified here. Kerberos needs keytab files, so its tokens are passed to the
//! driver, which returns a [`KerberosOutcome`].

use crate::authenticate::Authenticator;
use crate::connection::ConnectionStage;
use crate::read::header;
use crate::reply::EncodedReply;
use crate::{ConnectionId, DigestAlgorithm};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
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
    /// enforce.auth.schemes: clients must authenticate with one of these schemes. If empty,
    /// authentication is optional.
    pub required: Vec<String>,
    /// allowSaslFailedClients: a client that fails SASL stays connected, unauthenticated.
    pub allow_failed_clients: bool,
    /// DigestAuthenticationProvider.digestAlg.
    pub digest_algorithm: DigestAlgorithm,
    /// ensembleAuthName: the names that clients may expect. An empty list accepts any name. `None`
    /// disables the `ensemble` scheme.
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
    /// The driver is verifying this request's token. Later requests wait, because they depend on
    /// the client's identity.
    Verifying { xid: i32 },
    /// Authentication succeeded or failed, and cannot be repeated (Java: "Server at illegal
    /// state").
    Finished,
}

impl Authenticator<'_> {
    /// Handles one SASL step (Java: `ZooKeeperServer.processSasl`). Returns `None` if the driver
    /// must verify the token.
    pub(crate) fn on_sasl(
        &mut self,
        id: ConnectionId,
        xid: i32,
        token: &Bytes,
    ) -> Option<EncodedReply> {
        let use_kerberos = self.settings.logins.use_kerberos;
        if self.settings.logins.users.is_none() && !use_kerberos {
            // Like a Java server without SASL configured: reply with no token, and add no identity.
            return Some(EncodedReply::new(false, |out| encode_sasl(xid, None, out)));
        }

        let nonce = self.nonce(id);
        let result = match core::mem::replace(&mut self.connection.login, LoginStage::Finished) {
            LoginStage::AwaitingToken if use_kerberos => {
                self.connection.login = LoginStage::Verifying { xid };
                return None;
            }
            LoginStage::AwaitingToken => {
                let reply = CLIENTS.challenge(&nonce);
                self.connection.login = LoginStage::Challenged(nonce);
                return Some(EncodedReply::new(false, |out| {
                    encode_sasl(xid, Some(reply.as_bytes()), out)
                }));
            }
            LoginStage::Challenged(nonce) => {
                let users = self.settings.logins.users.as_ref();
                CLIENTS.verify(&nonce, token, |user| users?.get(user).map(String::as_str))
            }
            LoginStage::Verifying { .. } => {
                unreachable!("input is paused while a token is being verified")
            }
            LoginStage::Finished => {
                return Some(self.reject_login(xid, "the SASL exchange has already finished"));
            }
        };

        Some(match result {
            Ok(verified) => self.accept_login(xid, verified.user, Some(verified.reply.as_bytes())),
            Err(error) => self.reject_login(xid, &error.to_string()),
        })
    }

    /// Returns the reply to a Kerberos token, unless the client no longer waits for one.
    pub(crate) fn on_token_verified(&mut self, outcome: KerberosOutcome) -> Option<EncodedReply> {
        let (ConnectionStage::Open, &LoginStage::Verifying { xid }) =
            (self.connection.stage, &self.connection.login)
        else {
            return None;
        };
        self.connection.login = if matches!(outcome, KerberosOutcome::Challenge(_)) {
            LoginStage::AwaitingToken
        } else {
            LoginStage::Finished
        };
        Some(match outcome {
            KerberosOutcome::Challenge(token) => {
                EncodedReply::new(false, |out| encode_sasl(xid, Some(&token), out))
            }
            // The Java client waits for this final reply, which has no token
            // (`ZooKeeperSaslClient.respondToServer`).
            KerberosOutcome::Authenticated(name) => self.accept_login(xid, name, None),
            KerberosOutcome::Rejected(reason) => self.reject_login(xid, &reason),
        })
    }

    fn accept_login(&mut self, xid: i32, name: String, reply: Option<&[u8]>) -> EncodedReply {
        let mut ids = vec![Id { scheme: SCHEME.to_owned(), id: name }];
        // Java: `ZooKeeperServer.isSaslSuperUser`.
        if self.settings.logins.super_users.contains(&ids[0].id) {
            ids.push(Id { scheme: "super".to_owned(), id: String::new() });
        }
        if !self.connection.can_add_ids(&ids) {
            return self
                .reject_login(xid, "the connection's identities exceed the count or size limit");
        }
        self.grant(SCHEME, ids);
        EncodedReply::new(false, |out| encode_sasl(xid, reply, out))
    }

    fn reject_login(&mut self, xid: i32, reason: &str) -> EncodedReply {
        self.record_failure(SCHEME, reason);
        let is_required = self.settings.logins.required.iter().any(|scheme| scheme == SCHEME);
        if self.settings.logins.allow_failed_clients && !is_required {
            return EncodedReply::new(false, |out| encode_sasl(xid, None, out));
        }
        let error = if is_required {
            ErrorCode::SessionClosedRequireSaslAuth
        } else {
            ErrorCode::AuthFailed
        };
        EncodedReply::new(true, |out| encode_sasl_failure(xid, error.number(), out))
    }

    /// Returns an unpredictable nonce that is unique to the connection.
    fn nonce(&self, id: ConnectionId) -> String {
        let id_bytes = [id.slot.to_be_bytes(), id.generation.to_be_bytes()].concat();
        let session = self.connection.session.to_be_bytes();
        STANDARD
            .encode(Sha1::digest([&self.settings.logins.secret[..], &id_bytes, &session].concat()))
    }
}

impl LoginSettings {
    /// Returns the error for a request that the client may not send. If authentication is required,
    /// an unauthenticated client may only authenticate (Java:
    /// `AuthenticationHelper.enforceAuthentication`).
    pub(crate) fn reject_unauthenticated(&self, ids: &[Id], frame: &[u8]) -> Option<EncodedReply> {
        if self.is_satisfied_by(ids) {
            return None;
        }
        let (xid, ..) =
            header(frame).filter(|(_, op, _)| !matches!(*op, opcode::AUTH | opcode::SASL))?;
        Some(EncodedReply::new(true, |out| {
            encode_header(xid, 0, ErrorCode::SessionClosedRequireSaslAuth.number(), out)
        }))
    }

    /// Whether the client has authenticated with a required scheme, or none is required.
    pub fn is_satisfied_by(&self, ids: &[Id]) -> bool {
        self.required.is_empty() || ids.iter().any(|id| self.required.contains(&id.scheme))
    }
}
