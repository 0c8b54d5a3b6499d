//! Safe wrappers around MIT's GSS-API library. All of this crate's `unsafe` code is here and in
//! `functions`.
//!
//! Every call relies on three invariants:
//!
//! - A handle is null or was created by the library. It has a single owner, which releases it on
//!   drop.
//! - The library only reads borrowed input, and retains no pointer to it after the call.
//! - The library allocates the contents of a [`GssOutputBuffer`]. They are copied and then
//!   released.

mod functions;

use crate::{GssError, KerberosError};
use functions::{
    Buffer, CredentialStore, Functions, Handle, KeyValueElement, MinorStatus, Oid, OidSet,
};
use std::ffi::{CStr, CString, c_int};
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

/// 1.2.840.113554.1.2.2: Kerberos 5. No other mechanism of the library is used.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// 1.2.840.113554.1.2.2.1: the principal name type. Names are used literally, without DNS lookups.
const PRINCIPAL: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";

const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
/// Mutual authentication, sequence and integrity (RFC 4752 §3.1).
const FLAGS: u32 = 2 | 8 | 32;

/// The loaded library.
#[derive(Clone, Copy)]
pub(crate) struct Library(&'static Functions);

/// A principal.
pub(crate) struct Name(Library, Handle);
/// Service keys for accepting tickets, or a ticket-granting ticket.
pub(crate) struct Credential(Library, Handle);
/// A security context: the state that the two sides have negotiated.
pub(crate) struct Context(Library, Handle);
/// A buffer allocated by the library.
struct GssOutputBuffer(Library, Buffer);

// SAFETY: handles have no thread affinity. They must not be used concurrently, and none of these
// types is `Sync`.
unsafe impl Send for Name {}
unsafe impl Send for Credential {}
unsafe impl Send for Context {}

/// `gss_cred_usage_t`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CredentialUsage {
    Initiate = 1,
    Accept = 2,
}

impl Library {
    /// Returns the library, loading it on first use.
    pub(crate) fn get() -> Result<Library, KerberosError> {
        static LOADED: OnceLock<Result<Functions, KerberosError>> = OnceLock::new();
        let loaded = LOADED.get_or_init(|| Functions::load(c"libgssapi_krb5.so.2"));
        loaded.as_ref().map(Library).map_err(KerberosError::clone)
    }

    /// Imports a principal name. Uses the default realm if the name has none.
    pub(crate) fn name(self, text: &str) -> Result<Name, GssError> {
        let mut imported = Name(self, null_mut());
        let mut canonical = Name(self, null_mut());
        // SAFETY: see the module documentation, which also covers all calls below.
        self.call(|minor| unsafe {
            (self.0.gss_import_name)(
                minor,
                &input_buffer(text.as_bytes()),
                &oid(PRINCIPAL),
                &mut imported.1,
            )
        })?;
        self.call(|minor| unsafe {
            (self.0.gss_canonicalize_name)(minor, imported.1, &oid(KERBEROS), &mut canonical.1)
        })?;
        Ok(canonical)
    }

    /// Acquires the credential of `name`, or of the principal in `store`. Also returns its lifetime
    /// in seconds.
    pub(crate) fn credential(
        self,
        name: Option<&Name>,
        usage: CredentialUsage,
        store: &[(&CStr, &str)],
    ) -> Result<(Credential, u32), GssError> {
        let values: Result<Vec<CString>, _> =
            store.iter().map(|(_, value)| CString::new(*value)).collect();
        let values = values.map_err(|_| GssError::NulInFileName)?;
        let entries = store
            .iter()
            .zip(&values)
            .map(|((key, _), value)| KeyValueElement { key: key.as_ptr(), value: value.as_ptr() });
        let entries: Vec<KeyValueElement> = entries.collect();
        let store = CredentialStore { count: entries.len() as u32, elements: entries.as_ptr() };
        let store = if entries.is_empty() { null() } else { &raw const store };
        let mechanism = oid(KERBEROS);
        let mechanisms = OidSet { count: 1, elements: &mechanism };
        let name = name.map_or(null_mut(), |name| name.1);
        let mut credential = Credential(self, null_mut());
        let mut seconds = 0;
        let acquire = self.0.gss_acquire_cred_from;
        self.call(|minor| unsafe {
            acquire(
                minor,
                name,
                u32::MAX,
                &mechanisms,
                usage as c_int,
                store,
                &mut credential.1,
                null_mut(),
                &mut seconds,
            )
        })?;
        Ok((credential, seconds))
    }

    /// The encryption types that the library and krb5.conf permit. `None` if krb5.conf cannot be
    /// loaded.
    pub(crate) fn permitted_key_types(self) -> Option<Vec<i32>> {
        let krb5 = &self.0.krb5;
        let mut context = null_mut();
        let mut types = null_mut();
        // SAFETY: on success, `types` is a list that ends with 0, and that the caller frees. A null
        // context may be freed.
        unsafe {
            let is_found = (krb5.init_context)(&mut context) == 0
                && (krb5.get_permitted_enctypes)(context, &mut types) == 0;
            let found = is_found.then(|| {
                (0..).map(|index| *types.add(index)).take_while(|&number| number != 0).collect()
            });
            libc::free(types.cast());
            (krb5.free_context)(context);
            found
        }
    }

    /// Deletes a ticket cache. One in memory would otherwise last as long as the process.
    pub(crate) fn destroy_cache(self, name: &str) {
        let Ok(name) = CString::new(name) else { return };
        let krb5 = &self.0.krb5;
        let mut context = null_mut();
        let mut cache = null_mut();
        // SAFETY: `cache` is used only if it was resolved, and destroying it releases the handle. A
        // null context may be freed.
        unsafe {
            if (krb5.init_context)(&mut context) == 0
                && (krb5.cc_resolve)(context, name.as_ptr(), &mut cache) == 0
            {
                (krb5.cc_destroy)(context, cache);
            }
            (krb5.free_context)(context);
        }
    }

    /// Creates an empty security context.
    pub(crate) fn context(self) -> Context {
        Context(self, null_mut())
    }

    /// Calls a GSS-API function. Returns `true` on completion, and `false` if another token is
    /// needed.
    fn call(self, function: impl FnOnce(MinorStatus) -> u32) -> Result<bool, GssError> {
        const MAJOR: c_int = 1;
        const MINOR: c_int = 2;
        let mut minor = 0;
        match function(&mut minor) {
            COMPLETE => Ok(true),
            CONTINUE_NEEDED => Ok(false),
            // The minor status is more specific. Its message is thread-local and valid until the
            // next failure.
            major => {
                let message =
                    self.status_message(minor, MINOR).or_else(|| self.status_message(major, MAJOR));
                Err(GssError::Status(message.unwrap_or_else(|| format!("status {major:#x}"))))
            }
        }
    }

    fn status_message(self, status: u32, kind: c_int) -> Option<String> {
        let mut text = self.output();
        let major = unsafe {
            (self.0.gss_display_status)(&mut 0, status, kind, null_mut(), &mut 0, &mut text.1)
        };
        let text = String::from_utf8_lossy(&text.bytes()).into_owned();
        // The library may map status 0 to another number, so also filter out the messages for 0.
        (status != 0
            && major == COMPLETE
            && !["Success", "Unknown code 0"].contains(&text.as_str()))
        .then_some(text)
    }

    fn output(self) -> GssOutputBuffer {
        GssOutputBuffer(self, Buffer { length: 0, value: null() })
    }
}

impl Name {
    /// `service/host@REALM`.
    pub(crate) fn text(&self) -> Result<String, GssError> {
        let library = self.0;
        let mut text = self.0.output();
        library.call(|minor| unsafe {
            (library.0.gss_display_name)(minor, self.1, &mut text.1, null_mut())
        })?;
        String::from_utf8(text.bytes()).map_err(|_| GssError::NameNotUtf8)
    }
}

impl Context {
    /// Runs an initiator step. Returns the token to send and whether the context is established.
    /// The first step may block on the KDC.
    pub(crate) fn initiate(
        &mut self,
        credential: &Credential,
        target: &Name,
        token: &[u8],
    ) -> Result<(Vec<u8>, bool), GssError> {
        let library = self.0;
        let mut output = self.0.output();
        let none = null_mut();
        let initiate = library.0.gss_init_sec_context;
        let mechanism = oid(KERBEROS);
        let is_established = library.call(|minor| unsafe {
            initiate(
                minor,
                credential.1,
                &mut self.1,
                target.1,
                &mechanism,
                FLAGS,
                0,
                none,
                &input_buffer(token),
                none,
                &mut output.1,
                none,
                none,
            )
        })?;
        Ok((output.bytes(), is_established))
    }

    /// Runs an acceptor step. Returns the token to send and, once the context is established, the
    /// client's name.
    pub(crate) fn accept(
        &mut self,
        credential: &Credential,
        token: &[u8],
    ) -> Result<(Vec<u8>, Option<Name>), GssError> {
        let library = self.0;
        let mut output = self.0.output();
        let none = null_mut();
        let accept = library.0.gss_accept_sec_context;
        let mut client = Name(library, null_mut());
        let is_established = library.call(|minor| unsafe {
            accept(
                minor,
                &mut self.1,
                credential.1,
                &input_buffer(token),
                none,
                &mut client.1,
                none,
                &mut output.1,
                none,
                none,
                none,
            )
        })?;
        Ok((output.bytes(), is_established.then_some(client)))
    }

    /// Signs a message.
    pub(crate) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let library = self.0;
        let mut output = self.0.output();
        library.call(|minor| unsafe {
            (library.0.gss_wrap)(
                minor,
                self.1,
                0,
                0,
                &input_buffer(message),
                null_mut(),
                &mut output.1,
            )
        })?;
        Ok(output.bytes())
    }

    /// Verifies a token signed by the peer and returns its message.
    pub(crate) fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        let library = self.0;
        let mut output = self.0.output();
        let none = null_mut();
        library.call(|minor| unsafe {
            (library.0.gss_unwrap)(minor, self.1, &input_buffer(token), &mut output.1, none, none)
        })?;
        Ok(output.bytes())
    }
}

impl GssOutputBuffer {
    fn bytes(&self) -> Vec<u8> {
        if self.1.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library wrote `length` bytes at `value`, and they stay valid until `self` is
        // dropped.
        unsafe { std::slice::from_raw_parts(self.1.value, self.1.length) }.to_vec()
    }
}

fn input_buffer(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: if bytes.is_empty() { null() } else { bytes.as_ptr() } }
}

fn oid(bytes: &'static [u8]) -> Oid {
    Oid { length: bytes.len() as u32, elements: bytes.as_ptr() }
}

// SAFETY (all four `Drop` impls): each handle is released once, and releasing null is a no-op.

impl Drop for Name {
    fn drop(&mut self) {
        unsafe { (self.0.0.gss_release_name)(&mut 0, &mut self.1) };
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        unsafe { (self.0.0.gss_release_cred)(&mut 0, &mut self.1) };
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        unsafe { (self.0.0.gss_delete_sec_context)(&mut 0, &mut self.1, null_mut()) };
    }
}

impl Drop for GssOutputBuffer {
    fn drop(&mut self) {
        unsafe { (self.0.0.gss_release_buffer)(&mut 0, &mut self.1) };
    }
}
