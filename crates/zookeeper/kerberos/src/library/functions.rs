//! GSS-API declarations from RFC 2744 and MIT's `gssapi_ext.h`, and their dynamic loading.

use crate::KerberosError;
use std::ffi::{CStr, c_char, c_int, c_void};

/// An opaque pointer to a name, a credential or a context.
pub(super) type Handle = *mut c_void;
/// An argument that is always null here, to select a default or discard a result.
type NullArgument = *mut c_void;
/// An out-pointer for the mechanism's minor status. The function's return value is the major
/// status.
pub(super) type MinorStatus = *mut u32;

/// `gss_buffer_desc`.
#[repr(C)]
pub(super) struct Buffer {
    pub(super) length: usize,
    pub(super) value: *const u8,
}

/// `gss_OID_desc`.
#[repr(C)]
pub(super) struct Oid {
    pub(super) length: u32,
    pub(super) elements: *const u8,
}

/// `gss_OID_set_desc`.
#[repr(C)]
pub(super) struct OidSet {
    pub(super) count: usize,
    pub(super) elements: *const Oid,
}

/// `gss_key_value_element_desc`.
#[repr(C)]
pub(super) struct KeyValueElement {
    pub(super) key: *const c_char,
    pub(super) value: *const c_char,
}

/// `gss_key_value_set_desc`: the locations of keytabs and ticket caches.
#[repr(C)]
pub(super) struct CredentialStore {
    pub(super) count: u32,
    pub(super) elements: *const KeyValueElement,
}

/// Functions of the Kerberos library that the GSS-API library depends on.
pub(super) struct Krb5Functions {
    pub(super) init_context: unsafe extern "C" fn(context: *mut Handle) -> i32,
    pub(super) get_permitted_enctypes:
        unsafe extern "C" fn(context: Handle, types: *mut *mut i32) -> i32,
    pub(super) cc_resolve:
        unsafe extern "C" fn(context: Handle, name: *const c_char, cache: *mut Handle) -> i32,
    pub(super) cc_destroy: unsafe extern "C" fn(context: Handle, cache: Handle) -> i32,
    pub(super) free_context: unsafe extern "C" fn(context: Handle),
}

/// Generates a struct field and a symbol lookup for each function.
macro_rules! functions {
    ($($name:ident($($argument:ident: $kind:ty),*);)*) => {
        pub(super) struct Functions {
            pub(super) krb5: Krb5Functions,
            $(pub(super) $name: unsafe extern "C" fn(MinorStatus, $($argument: $kind),*) -> u32,)*
        }

        impl Functions {
            /// Loads the library. It is never unloaded, so the function pointers stay valid.
            pub(super) fn load(file: &CStr) -> Result<Functions, KerberosError> {
                // SAFETY: `file` is NUL-terminated. The library's initializers may run at any time,
                // on any thread.
                let library = found(unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) })?;
                Ok(Functions {
                    // SAFETY: each symbol has this signature in every library with this soname.
                    $($name: unsafe { symbol(library, concat!(stringify!($name), "\0")) }?,)*
                    krb5: Krb5Functions {
                        init_context: unsafe { symbol(library, "krb5_init_context\0") }?,
                        get_permitted_enctypes: unsafe { symbol(library, "krb5_get_permitted_enctypes\0") }?,
                        cc_resolve: unsafe { symbol(library, "krb5_cc_resolve\0") }?,
                        cc_destroy: unsafe { symbol(library, "krb5_cc_destroy\0") }?,
                        free_context: unsafe { symbol(library, "krb5_free_context\0") }?,
                    },
                })
            }
        }
    };
}

functions! {
    gss_import_name(text: *const Buffer, kind: *const Oid, name: *mut Handle);
    gss_canonicalize_name(name: Handle, mechanism: *const Oid, whole: *mut Handle);
    gss_display_name(name: Handle, text: *mut Buffer, kind: NullArgument);
    gss_release_name(name: *mut Handle);
    gss_acquire_cred_from(
        name: Handle, seconds: u32, mechanisms: *const OidSet, usage: c_int, store: *const CredentialStore,
        credential: *mut Handle, actual_mechanisms: NullArgument, seconds_left: *mut u32
    );
    gss_release_cred(credential: *mut Handle);
    gss_init_sec_context(
        credential: Handle, context: *mut Handle, target: Handle, mechanism: *const Oid, flags: u32, seconds: u32, bindings: NullArgument,
        input: *const Buffer, actual_mechanism: NullArgument, output: *mut Buffer, actual_flags: NullArgument, seconds_left: NullArgument
    );
    gss_accept_sec_context(
        context: *mut Handle, credential: Handle, input: *const Buffer, bindings: NullArgument,
        caller: *mut Handle, mechanism: NullArgument, output: *mut Buffer, flags: NullArgument, seconds_left: NullArgument, delegated: NullArgument
    );
    gss_delete_sec_context(context: *mut Handle, output: NullArgument);
    gss_wrap(context: Handle, encrypt: c_int, quality: u32, input: *const Buffer, encrypted: NullArgument, output: *mut Buffer);
    gss_unwrap(context: Handle, input: *const Buffer, output: *mut Buffer, encrypted: NullArgument, quality: NullArgument);
    gss_display_status(status: u32, kind: c_int, mechanism: NullArgument, more: *mut u32, text: *mut Buffer);
    gss_release_buffer(buffer: *mut Buffer);
}

/// Looks up a function.
///
/// # Safety
///
/// `library` is open, `name` ends with NUL, and `F` is the type of a pointer to that function.
unsafe fn symbol<F: Copy>(library: *mut c_void, name: &str) -> Result<F, KerberosError> {
    let address = found(unsafe { libc::dlsym(library, name.as_ptr().cast()) })?;
    Ok(unsafe { std::mem::transmute_copy(&address) })
}

/// Checks the result of `dlopen` or `dlsym`. Returns the `dlerror` message if it is null.
fn found(address: *mut c_void) -> Result<*mut c_void, KerberosError> {
    if !address.is_null() {
        return Ok(address);
    }
    // SAFETY: `dlerror` takes no arguments, and its state is thread-local.
    let error = unsafe { libc::dlerror() };
    if error.is_null() {
        return Err(KerberosError::LibraryUnavailable("unknown dynamic loader error".to_owned()));
    }
    // SAFETY: the string is NUL-terminated and valid until this thread next calls the loader.
    let message = unsafe { CStr::from_ptr(error) }.to_string_lossy().into_owned();
    Err(KerberosError::LibraryUnavailable(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_missing_library_or_function() {
        let error = |file| Functions::load(file).err().expect("loading should fail").to_string();
        assert!(error(c"libgssapi_none.so.2").contains("libgssapi_none.so.2"));
        assert!(error(c"libc.so.6").contains("gss_import_name"));
    }
}
