//! The client side of a Kerberos login (RFC 4752 §3.1; Java: `GssKrb5Client`).

use crate::library::{Context, Credential, CredentialUsage, Library, Name};
use crate::names::canonical_name;
use crate::{
    GssError, KerberosError, KeytabPathAndPrincipal, NO_SECURITY_LAYER, strip_layer_header,
};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const EMPTY_KEYTAB: &str = "MEMORY:quorate-no-keys";
/// Interval between checks of an external cache, for which the keytab takes over when it expires.
const EXTERNAL_CACHE_INTERVAL: Duration = Duration::from_secs(60);

/// Gets service tickets. It tries the ticket cache first, then the keytab (Java: `Krb5LoginModule`,
/// in the same order).
#[derive(Debug)]
pub struct Initiator {
    cache: Option<ExternalTicketCache>,
    keys: Option<KeytabPathAndPrincipal>,
    /// Name of the in-memory cache for tickets obtained with the keytab. Locked while the library
    /// may refill the cache.
    memory_cache: Mutex<String>,
    spare_cache: Mutex<SpareCache>,
}

/// The cache that a renewal fills and then exchanges with the one in use, so that no login waits
/// for it.
#[derive(Debug)]
struct SpareCache {
    name: String,
    /// Number of services for which the previous renewal obtained no ticket.
    missing_tickets: usize,
}

/// The result of [`Initiator::renew`].
#[derive(Debug)]
pub struct Renewal {
    /// Time until the next renewal is due.
    pub interval: Duration,
    /// One error for each service for which no ticket was obtained.
    pub errors: Vec<KerberosError>,
}

/// A ticket cache that another program, such as `kinit`, fills and renews. It is read for each
/// login.
#[derive(Debug)]
struct ExternalTicketCache {
    /// `None`: the user's default cache.
    cache_name: Option<String>,
    /// `None`: the principal found in the cache.
    principal: Option<String>,
}

/// Client-side state of a handshake in progress.
pub struct ClientHandshake {
    context: Context,
    credential: Credential,
    target: Name,
    /// Whether the server has proved that it holds the service key.
    is_established: bool,
}

impl Initiator {
    /// Creates an initiator that uses only a keytab.
    pub fn with_keytab(keys: KeytabPathAndPrincipal) -> Initiator {
        Initiator::new(None, Some(keys))
    }

    /// Creates an initiator that tries a ticket cache first.
    pub fn with_cache(
        cache_name: Option<&str>,
        principal: Option<&str>,
        keys: Option<KeytabPathAndPrincipal>,
    ) -> Result<Initiator, KerberosError> {
        let library = Library::get()?;
        let principal =
            principal.map(|principal| canonical_name(library, principal)).transpose()?;
        let cache =
            Some(ExternalTicketCache { cache_name: cache_name.map(str::to_owned), principal });
        Ok(Initiator::new(cache, keys))
    }

    fn new(cache: Option<ExternalTicketCache>, keys: Option<KeytabPathAndPrincipal>) -> Initiator {
        let spare_cache = Mutex::new(SpareCache { name: new_memory_cache(), missing_tickets: 0 });
        Initiator { cache, keys, memory_cache: Mutex::new(new_memory_cache()), spare_cache }
    }

    /// Returns the client principal, unless it depends on the contents of the cache.
    pub fn principal(&self) -> Option<&str> {
        self.keys
            .as_ref()
            .map(KeytabPathAndPrincipal::principal)
            .or_else(|| self.cache.as_ref()?.principal.as_deref())
    }

    /// Returns the error that a login would fail with now, if it can be determined without the KDC.
    pub fn credential_error(&self) -> Option<KerberosError> {
        if self.keys.is_some() {
            return None;
        }
        let cache = self.cache.as_ref()?;
        Library::get().and_then(|library| cache.credential(library)).err()
    }

    /// Starts a handshake with `service` and returns the first token. May block on the KDC.
    ///
    /// The service's realm defaults to the client's (Java: `SecurityUtils.createSaslClient`).
    pub fn start_handshake(
        &self,
        service: &str,
    ) -> Result<(ClientHandshake, Vec<u8>), KerberosError> {
        let library = Library::get()?;
        let mut memory_cache = self.memory_cache.lock().unwrap_or_else(PoisonError::into_inner);
        let credential =
            match (self.cache.as_ref().map(|cache| cache.credential(library)), &self.keys) {
                (Some(Ok(credential)), _) => credential,
                (Some(Err(error)), None) => return Err(error),
                (_, Some(keys)) => credential_from_keytab(library, keys, &mut memory_cache)?.0,
                (None, None) => unreachable!("every constructor sets a cache or a keytab"),
            };
        self.initiate(library, credential, service)
    }

    /// Obtains tickets for `services` in advance, so that handshakes with them need no KDC. Blocks
    /// on the KDC.
    ///
    /// Adds nothing to an external cache: a ticket there could not be replaced after the service's
    /// key has changed.
    ///
    /// # Errors
    ///
    /// Fails if no ticket-granting ticket can be obtained. The previous tickets then remain in use.
    pub fn renew(&self, services: &[String]) -> Result<Renewal, KerberosError> {
        let library = Library::get()?;
        if let Some(cache) = &self.cache {
            match cache.credential(library) {
                Ok(_) => {
                    return Ok(Renewal { interval: EXTERNAL_CACHE_INTERVAL, errors: Vec::new() });
                }
                Err(error) if self.keys.is_none() => return Err(error),
                Err(_) => {}
            }
        }

        let keys = self.keys.as_ref().expect("every constructor sets a cache or a keytab");
        let mut spare_cache = self.spare_cache.lock().unwrap_or_else(PoisonError::into_inner);
        library.destroy_cache(&spare_cache.name);
        let (_, seconds) = credential_from_keytab(library, keys, &mut spare_cache.name)?;

        // An abandoned handshake leaves the service's ticket in the cache.
        let mut errors = Vec::new();
        for service in services {
            let acquired = credential_from_keytab(library, keys, &mut spare_cache.name);
            errors.extend(
                acquired
                    .and_then(|(credential, _)| self.initiate(library, credential, service))
                    .err(),
            );
        }

        if spare_cache.record_renewal(errors.len(), services.len()) {
            let mut memory_cache = self.memory_cache.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::swap(&mut *memory_cache, &mut spare_cache.name);
        }
        Ok(Renewal { interval: Duration::from_secs(u64::from(seconds)) / 2, errors })
    }

    fn initiate(
        &self,
        library: Library,
        credential: Credential,
        service: &str,
    ) -> Result<(ClientHandshake, Vec<u8>), KerberosError> {
        let service = match self.principal().and_then(|credential| credential.rsplit_once('@')) {
            Some((_, realm)) if !service.contains('@') => format!("{service}@{realm}"),
            _ => service.to_owned(),
        };
        let gss_error = || KerberosError::gss(format!("failed to obtain a ticket for {service}"));
        let target = library.name(&service).map_err(gss_error())?;
        let mut context = library.context();
        let (token, is_established) =
            context.initiate(&credential, &target, &[]).map_err(gss_error())?;
        Ok((ClientHandshake { context, credential, target, is_established }, token))
    }
}

impl SpareCache {
    /// Records a renewal, and returns whether its tickets replace those in use. A KDC that fails
    /// halfway must not cost valid tickets, but a principal that stays unknown must not prevent the
    /// renewal of the others.
    fn record_renewal(&mut self, missing_tickets: usize, services: usize) -> bool {
        let previously_missing = std::mem::replace(&mut self.missing_tickets, missing_tickets);
        missing_tickets < services && missing_tickets <= previously_missing
    }
}

impl ExternalTicketCache {
    fn credential(&self, library: Library) -> Result<Credential, KerberosError> {
        let cache_name = self.cache_name.as_deref();
        let gss_error = || {
            KerberosError::gss(format!(
                "no valid ticket in {} (run kinit)",
                cache_name.unwrap_or("the default ticket cache")
            ))
        };
        let name = self
            .principal
            .as_ref()
            .map(|principal| library.name(principal))
            .transpose()
            .map_err(gss_error())?;
        let store = cache_name.map(|cache_name| (c"ccache", cache_name));
        match library
            .credential(name.as_ref(), CredentialUsage::Initiate, store.as_slice())
            .map_err(gss_error())?
        {
            (_, 0) => Err(gss_error()(GssError::Expired)),
            (credential, _) => Ok(credential),
        }
    }
}

/// Returns the cached ticket, or obtains a new one with the keytab if it has expired. Also returns
/// its lifetime in seconds.
fn credential_from_keytab(
    library: Library,
    keys: &KeytabPathAndPrincipal,
    memory_cache: &mut String,
) -> Result<(Credential, u32), KerberosError> {
    let gss_error = || {
        KerberosError::gss(format!(
            "failed to obtain a ticket for {} with its keytab",
            keys.principal()
        ))
    };
    let name = library.name(keys.principal()).map_err(gss_error())?;
    // Pass an empty keytab. Given keys, the library would block on the KDC after half of the
    // ticket's lifetime; given no keytab, it would use the user's.
    if let Ok((credential, seconds @ 1..)) = library.credential(
        Some(&name),
        CredentialUsage::Initiate,
        &[(c"client_keytab", EMPTY_KEYTAB), (c"ccache", memory_cache)],
    ) {
        return Ok((credential, seconds));
    }
    let acquire = |memory_cache: &str| {
        library
            .credential(
                Some(&name),
                CredentialUsage::Initiate,
                &[(c"client_keytab", &keys.keytab()), (c"ccache", memory_cache)],
            )
            .map_err(gss_error())
    };
    match acquire(memory_cache)? {
        // The ticket has expired. With the same cache, the library would retry only twice a minute
        // and hide the cause of a failure.
        (_, 0) => {
            *memory_cache = new_memory_cache();
            acquire(memory_cache)
        }
        acquired => Ok(acquired),
    }
}

fn new_memory_cache() -> String {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    format!("MEMORY:quorate-{}", NEXT_ID.fetch_add(1, Ordering::Relaxed))
}

impl ClientHandshake {
    /// Processes a token from the server. Returns the handshake, if more steps remain, and the
    /// response token. Never blocks.
    pub fn step(
        mut self,
        token: &[u8],
    ) -> Result<(Option<ClientHandshake>, Vec<u8>), KerberosError> {
        let gss_error =
            || KerberosError::gss("the server failed to prove that it holds the service key");
        if !self.is_established {
            let (response, is_established) =
                self.context.initiate(&self.credential, &self.target, token).map_err(gss_error())?;
            return Ok((Some(ClientHandshake { is_established, ..self }), response));
        }
        strip_layer_header(&self.context.unwrap(token).map_err(gss_error())?)?;
        // No authorization identity follows: the client acts as its own principal.
        Ok((
            None,
            self.context
                .wrap(&NO_SECURITY_LAYER)
                .map_err(KerberosError::gss("failed to sign the security layer choice"))?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::SpareCache;

    #[test]
    fn incomplete_renewal_replaces_the_tickets_only_if_it_repeats() {
        let mut cache = SpareCache { name: String::new(), missing_tickets: 0 };
        let replaced =
            [0, 1, 1, 2, 2, 0].map(|missing_tickets| cache.record_renewal(missing_tickets, 2));
        assert_eq!(replaced, [true, false, true, false, false, true]);
    }
}
