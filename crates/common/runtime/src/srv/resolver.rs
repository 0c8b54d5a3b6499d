//! `res_search` of the C library. It is loaded on use, because its library and its symbol differ
//! between versions.

use std::ffi::{CString, c_char, c_int, c_void};
use std::io::{Error, Result};

pub(super) const NOT_FOUND: &str = "no such record";

const CLASS_IN: c_int = 1;
const TYPE_SRV: c_int = 33;
const RESPONSE_BYTES_MAX: u16 = u16::MAX;

type Search = unsafe extern "C" fn(
    name: *const c_char,
    class: c_int,
    kind: c_int,
    response: *mut u8,
    bytes: c_int,
) -> c_int;

/// Returns the DNS response with the SRV records of `name`. Blocks.
pub(super) fn search_srv(name: &str) -> Result<Vec<u8>> {
    let search = load()?;
    let name = CString::new(name)?;
    let mut response = vec![0; RESPONSE_BYTES_MAX.into()];
    // SAFETY: the name is NUL-terminated, the buffer has the given size, and the resolver's state
    // is thread-local.
    let length = unsafe {
        search(name.as_ptr(), CLASS_IN, TYPE_SRV, response.as_mut_ptr(), RESPONSE_BYTES_MAX.into())
    };
    // After a failure, the buffer holds the last response, if there was one (RFC 1035 §4.1.1).
    let has_response = response[2] & 0x80 != 0;
    let code = response[3] & 0x0f;
    let length = usize::try_from(length).map_err(|_| match code {
        0 | 3 if has_response => Error::other(NOT_FOUND),
        _ => {
            Error::other("the name is invalid, or no name server in /etc/resolv.conf could answer")
        }
    })?;
    response.truncate(length);
    Ok(response)
}

fn load() -> Result<Search> {
    let file = if cfg!(target_os = "macos") { c"libresolv.dylib" } else { c"libresolv.so.2" };
    // SAFETY: the name is NUL-terminated, and the library is never unloaded.
    let library = unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW) };
    let library = if library.is_null() { libc::RTLD_DEFAULT } else { library };
    // The names in macOS, in glibc since 2.34, and in glibc before that.
    let mut symbols = [c"res_9_search", c"res_search", c"__res_search"].into_iter().map(|name| {
        // SAFETY: the handle is valid, and the name is NUL-terminated.
        unsafe { libc::dlsym(library, name.as_ptr()) }
    });
    let symbol = symbols
        .find(|symbol| !symbol.is_null())
        .ok_or_else(|| Error::other("the C library has no DNS resolver"))?;
    // SAFETY: each of these symbols has this signature.
    Ok(unsafe { std::mem::transmute::<*mut c_void, Search>(symbol) })
}
