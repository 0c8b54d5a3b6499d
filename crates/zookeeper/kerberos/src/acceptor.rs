//! The server side of a Kerberos login (RFC 4752 §3.2; Java: `GssKrb5Server`). It needs keys, but
//! no KDC.

use crate::library::{Context, Credential, CredentialUsage, Library, Name};
use crate::{
    GssError, Initiator, KerberosError, KeytabPathAndPrincipal, NO_SECURITY_LAYER, TOKEN_BYTES_MAX,
    replay_cache, strip_layer_header,
};

/// Accepts tickets for one principal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acceptor(pub KeytabPathAndPrincipal);

/// Server-side state of a handshake in progress.
pub struct ServerHandshake {
    context: Context,
    client: String,
    /// Whether the security layer offer has been sent.
    has_offered: bool,
}

/// The result of processing one token from the client.
pub enum HandshakeStep {
    /// A challenge for the client. Pass its response to the next step.
    Challenge(ServerHandshake, Vec<u8>),
    /// The handshake is complete.
    Authenticated(Authenticated),
}

/// The identity of an authenticated client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Authenticated {
    /// The client's principal, as certified by the KDC.
    pub principal: String,
    /// Whether the client requested a different authorization identity. That identity is not
    /// verified.
    pub requests_other_identity: bool,
}

impl Acceptor {
    /// Processes the client's next token. `state` is `None` for the first token.
    pub fn step(
        &self,
        state: Option<ServerHandshake>,
        token: &[u8],
    ) -> Result<HandshakeStep, KerberosError> {
        Acceptor::check_length(token)?;
        match state {
            None => self.on_ticket(token),
            Some(handshake) if handshake.has_offered => handshake.on_layer_choice(token),
            Some(handshake) if token.is_empty() => handshake.offer(),
            Some(_) => Err(KerberosError::Protocol("expected an empty token from the client")),
        }
    }

    /// Rejects an oversized token before it reaches [`Acceptor::step`]. Never blocks.
    pub fn check_length(token: &[u8]) -> Result<(), KerberosError> {
        if token.len() > TOKEN_BYTES_MAX {
            Err(KerberosError::Protocol("the token exceeds the maximum ticket size"))
        } else {
            Ok(())
        }
    }

    /// Fails if the library could accept no ticket. Does not contact the KDC.
    pub fn check(&self) -> Result<(), KerberosError> {
        self.credential(Library::get()?).map(drop)
    }

    /// Logs in to this service with its own keys, which shows that they are the KDC's. Blocks on
    /// the KDC.
    pub fn check_with_kdc(&self) -> Result<(), KerberosError> {
        let (_, ticket) =
            Initiator::with_keytab(self.0.clone()).start_handshake(self.0.principal())?;
        self.on_ticket(&ticket).map(drop)
    }

    fn credential(&self, library: Library) -> Result<Credential, KerberosError> {
        let principal = self.0.principal();
        let credential = library
            .name(principal)
            .and_then(|name| credential(library, Some(&name), &self.0.keytab()));
        credential.map_err(KerberosError::gss(format!(
            "this server has no key for {principal}, or no replay cache"
        )))
    }

    fn on_ticket(&self, token: &[u8]) -> Result<HandshakeStep, KerberosError> {
        if token.is_empty() {
            return Err(KerberosError::Protocol(
                "no ticket presented: the client must authenticate with Kerberos (GSSAPI), not \
                 DIGEST-MD5",
            ));
        }
        let library = Library::get()?;
        let principal = self.0.principal();
        let gss_error = || KerberosError::gss(format!("invalid ticket for {principal}"));
        let accept = |credential: Credential| {
            let mut context = library.context();
            context
                .accept(&credential, token)
                .map(|(output_token, client)| (context, output_token, client))
        };
        // Like Java, fall back to keys with another version number. The library tries them only for
        // a credential without a name, which accepts every principal in its keytab.
        let with_any_version = |error| {
            let Some(keys) = self.0.own_keys() else { return Err(error) };
            credential(library, None, &format!("FILE:{}", keys.path()))
                .and_then(accept)
                .map_err(|_| error)
        };
        let (context, output_token, client) =
            accept(self.credential(library)?).or_else(with_any_version).map_err(gss_error())?;
        // Kerberos needs only one token. The library requests another if the first is for a variant
        // of the mechanism.
        let client = client
            .ok_or(KerberosError::Protocol("the first token is not a Kerberos ticket"))?
            .text()
            .map_err(gss_error())?;
        let handshake = ServerHandshake { context, client, has_offered: false };
        if output_token.is_empty() {
            handshake.offer()
        } else {
            Ok(HandshakeStep::Challenge(handshake, output_token))
        }
    }
}

fn credential(library: Library, name: Option<&Name>, keytab: &str) -> Result<Credential, GssError> {
    let replay_cache = replay_cache::substitute();
    let store: Vec<_> = [(c"keytab", keytab)]
        .into_iter()
        .chain(replay_cache.as_deref().map(|name| (c"rcache", name)))
        .collect();
    library.credential(name, CredentialUsage::Accept, &store).map(|(credential, _)| credential)
}

impl ServerHandshake {
    fn offer(mut self) -> Result<HandshakeStep, KerberosError> {
        let offer = self
            .context
            .wrap(&NO_SECURITY_LAYER)
            .map_err(KerberosError::gss("failed to sign the security layer offer"))?;
        Ok(HandshakeStep::Challenge(ServerHandshake { has_offered: true, ..self }, offer))
    }

    fn on_layer_choice(mut self, token: &[u8]) -> Result<HandshakeStep, KerberosError> {
        let choice = self.context.unwrap(token).map_err(KerberosError::gss(format!(
            "the final token is not signed by {}",
            self.client
        )))?;
        let authzid = strip_layer_header(&choice)?;
        let requests_other_identity = !authzid.is_empty() && authzid != self.client.as_bytes();
        Ok(HandshakeStep::Authenticated(Authenticated {
            principal: self.client,
            requests_other_identity,
        }))
    }
}
