//! Safe wrappers around MIT's GSS-API library. All `unsafe` code of Quorate is here and in `functions`.
//!
//! Every call relies on the same three things:
//!
//! - A handle is null or was made by the library. One value owns it, and releases it when it is dropped.
//! - The library only reads what it is lent, and keeps no pointer to it after the call.
//! - What the library writes into an [`GssOutputBuffer`] is its own memory, which is copied and then given back.
//!
//! Refusals are the library's own sentences.

mod functions;

use crate::Fault;
use functions::{Buffer, CredentialStore, Functions, Handle, KeyValueElement, MinorStatus, Oid, OidSet};
use std::ffi::{CStr, CString, c_int};
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

/// 1.2.840.113554.1.2.2: Kerberos 5. No other mechanism of the library is used.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// 1.2.840.113554.1.2.2.1: a principal's name, which is taken as it is written, without asking DNS.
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
/// Keys to accept tickets with, or a ticket to get others with.
pub(crate) struct Credential(Library, Handle);
/// A security context: the state that the two sides have negotiated.
pub(crate) struct Context(Library, Handle);
/// A buffer allocated by the library.
struct GssOutputBuffer(Library, Buffer);

// SAFETY: the library binds no handle to a thread. Two threads must not use one at a time, and none of these is `Sync`.
unsafe impl Send for Name {}
unsafe impl Send for Credential {}
unsafe impl Send for Context {}

/// What a credential is for: `gss_cred_usage_t`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CredentialUsage {
    Initiate = 1,
    Accept = 2,
}

impl Library {
    /// Loads it, the first time.
    pub(crate) fn get() -> Result<Library, Fault> {
        static LOADED: OnceLock<Result<Functions, String>> = OnceLock::new();
        let loaded = LOADED.get_or_init(|| Functions::load(c"libgssapi_krb5.so.2"));
        loaded.as_ref().map(Library).map_err(|why| Fault::NoLibrary(why.clone()))
    }

    /// The principal of this name, in the default realm if it names none.
    pub(crate) fn name(self, text: &str) -> Result<Name, String> {
        let (mut read, mut whole) = (Name(self, null_mut()), Name(self, null_mut()));
        // SAFETY: see the top of this file, as for all calls below.
        self.call(|minor| unsafe { (self.0.gss_import_name)(minor, &lent(text.as_bytes()), &oid(PRINCIPAL), &mut read.1) })?;
        self.call(|minor| unsafe { (self.0.gss_canonicalize_name)(minor, read.1, &oid(KERBEROS), &mut whole.1) })?;
        Ok(whole)
    }

    /// Acquires the credential of `name`, or of the principal in `store`. Also returns its lifetime in seconds.
    pub(crate) fn credential(
        self,
        name: Option<&Name>,
        usage: CredentialUsage,
        store: &[(&CStr, &str)],
    ) -> Result<(Credential, u32), String> {
        let values: Result<Vec<CString>, _> = store.iter().map(|(_, value)| CString::new(*value)).collect();
        let values = values.map_err(|_| "the name of a file has a zero in it")?;
        let entries =
            store.iter().zip(&values).map(|((key, _), value)| KeyValueElement { key: key.as_ptr(), value: value.as_ptr() });
        let entries: Vec<KeyValueElement> = entries.collect();
        let store = CredentialStore { count: entries.len() as u32, elements: entries.as_ptr() };
        let store = if entries.is_empty() { null() } else { &raw const store };
        let mechanism = oid(KERBEROS);
        let mechanisms = OidSet { count: 1, elements: &mechanism };
        let name = name.map_or(null_mut(), |name| name.1);
        let (mut made, mut seconds) = (Credential(self, null_mut()), 0);
        let acquire = self.0.gss_acquire_cred_from;
        self.call(|minor| unsafe {
            acquire(minor, name, u32::MAX, &mechanisms, usage as c_int, store, &mut made.1, null_mut(), &mut seconds)
        })?;
        Ok((made, seconds))
    }

    /// Nothing is agreed on yet.
    pub(crate) fn context(self) -> Context {
        Context(self, null_mut())
    }

    /// Calls a function. True: it is complete. False: it wants another token.
    fn call(self, function: impl FnOnce(MinorStatus) -> u32) -> Result<bool, String> {
        const MAJOR: c_int = 1;
        const MINOR: c_int = 2;
        let mut minor = 0;
        match function(&mut minor) {
            COMPLETE => Ok(true),
            CONTINUE_NEEDED => Ok(false),
            // The mechanism says more. It keeps its sentence for this thread, until the next failure.
            major => {
                Err(self.sentence(minor, MINOR).or_else(|| self.sentence(major, MAJOR)).unwrap_or(format!("status {major:#x}")))
            }
        }
    }

    fn sentence(self, status: u32, kind: c_int) -> Option<String> {
        let mut text = self.output();
        let major = unsafe { (self.0.gss_display_status)(&mut 0, status, kind, null_mut(), &mut 0, &mut text.1) };
        let text = String::from_utf8_lossy(&text.bytes()).into_owned();
        // What stands for a status of 0, which the library may have given another number.
        (status != 0 && major == COMPLETE && !["Success", "Unknown code 0"].contains(&text.as_str())).then_some(text)
    }

    fn output(self) -> GssOutputBuffer {
        GssOutputBuffer(self, Buffer { length: 0, value: null() })
    }
}

impl Name {
    /// `service/host@REALM`.
    pub(crate) fn text(&self) -> Result<String, String> {
        let (library, mut text) = (self.0, self.0.output());
        library.call(|minor| unsafe { (library.0.gss_display_name)(minor, self.1, &mut text.1, null_mut()) })?;
        String::from_utf8(text.bytes()).map_err(|_| "a principal's name is not in UTF-8".to_owned())
    }
}

impl Context {
    /// A step of who calls: what is to be sent, and whether the context stands. The first one may wait for the KDC.
    pub(crate) fn initiate(&mut self, own: &Credential, target: &Name, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let (library, mut output, none) = (self.0, self.0.output(), null_mut());
        let (initiate, mechanism) = (library.0.gss_init_sec_context, oid(KERBEROS));
        let stands = library.call(|minor| unsafe {
            initiate(
                minor,
                own.1,
                &mut self.1,
                target.1,
                &mechanism,
                FLAGS,
                0,
                none,
                &lent(token),
                none,
                &mut output.1,
                none,
                none,
            )
        })?;
        Ok((output.bytes(), stands))
    }

    /// A step of who is called: what is to be sent, and who calls, once the context stands.
    pub(crate) fn accept(&mut self, own: &Credential, token: &[u8]) -> Result<(Vec<u8>, Option<Name>), String> {
        let (library, mut output, none) = (self.0, self.0.output(), null_mut());
        let (accept, mut caller) = (library.0.gss_accept_sec_context, Name(library, null_mut()));
        let stands = library.call(|minor| unsafe {
            accept(minor, &mut self.1, own.1, &lent(token), none, &mut caller.1, none, &mut output.1, none, none, none)
        })?;
        Ok((output.bytes(), stands.then_some(caller)))
    }

    /// Signs a message.
    pub(crate) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        let (library, mut output) = (self.0, self.0.output());
        library.call(|minor| unsafe { (library.0.gss_wrap)(minor, self.1, 0, 0, &lent(message), null_mut(), &mut output.1) })?;
        Ok(output.bytes())
    }

    /// The message that the other side has signed.
    pub(crate) fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let (library, mut output, none) = (self.0, self.0.output(), null_mut());
        library.call(|minor| unsafe { (library.0.gss_unwrap)(minor, self.1, &lent(token), &mut output.1, none, none) })?;
        Ok(output.bytes())
    }
}

impl GssOutputBuffer {
    fn bytes(&self) -> Vec<u8> {
        if self.1.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has put so many bytes there, and they stay until this is dropped.
        unsafe { std::slice::from_raw_parts(self.1.value, self.1.length) }.to_vec()
    }
}

fn lent(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: if bytes.is_empty() { null() } else { bytes.as_ptr() } }
}

fn oid(bytes: &'static [u8]) -> Oid {
    Oid { length: bytes.len() as u32, elements: bytes.as_ptr() }
}

// SAFETY, of all four: each is released once, and the library takes a null for nothing to release.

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
