//! The library's types and functions, as RFC 2744 and MIT's `gssapi_ext.h` declare them, and how they are found.

use std::ffi::{CStr, c_char, c_int, c_void};

/// A name, a credential or a context: only the library knows what it points to.
pub(super) type Handle = *mut c_void;
/// An argument that is always null here: a default is taken, or a result is not wanted.
type NullArgument = *mut c_void;
/// An out-pointer for the mechanism's minor status. The function's return value is the major status.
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

/// `gss_key_value_set_desc`: where keys and tickets are.
#[repr(C)]
pub(super) struct CredentialStore {
    pub(super) count: u32,
    pub(super) elements: *const KeyValueElement,
}

/// Declares each function once: as a field, and as what is looked up under that name.
macro_rules! functions {
    ($($name:ident($($argument:ident: $kind:ty),*);)*) => {
        pub(super) struct Functions {
            $(pub(super) $name: unsafe extern "C" fn(MinorStatus, $($argument: $kind),*) -> u32,)*
        }

        impl Functions {
            /// Loads the library. It is never unloaded, so its functions stay where they are.
            pub(super) fn load(file: &CStr) -> Result<Functions, String> {
                // SAFETY: `file` ends with a zero. The library's initializers may run at any time, on any thread.
                let library = found(unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) })?;
                Ok(Functions {
                    $($name: {
                        type Function = unsafe extern "C" fn(MinorStatus, $($kind),*) -> u32;
                        // SAFETY: the library is open, and the name ends with a zero.
                        let address = found(unsafe { libc::dlsym(library, concat!(stringify!($name), "\0").as_ptr().cast()) })?;
                        // SAFETY: the function of this name has this signature in every library with this file name.
                        unsafe { std::mem::transmute::<*mut c_void, Function>(address) }
                    },)*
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

/// What the loader has just returned, or why that is nothing.
fn found(address: *mut c_void) -> Result<*mut c_void, String> {
    if !address.is_null() {
        return Ok(address);
    }
    // SAFETY: it takes no arguments, and each thread has an error of its own.
    let why = unsafe { libc::dlerror() };
    if why.is_null() {
        return Err("the loader names no reason".to_owned());
    }
    // SAFETY: the text ends with a zero, and lasts until this thread calls the loader again.
    Err(unsafe { CStr::from_ptr(why) }.to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_library_is_named_and_so_is_a_missing_function() {
        let why = |file| Functions::load(file).err().expect("it is not MIT's library");
        assert!(why(c"libgssapi_none.so.2").contains("libgssapi_none.so.2"));
        assert!(why(c"libc.so.6").contains("gss_import_name"));
    }
}
