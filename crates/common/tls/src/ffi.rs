//! The OpenSSL functions that the `openssl` crate has no safe binding for.

#![expect(unsafe_code, reason = "calls into OpenSSL")]

use super::certificate::is_issuer_candidate;
use foreign_types::{ForeignType, ForeignTypeRef};
use openssl::asn1::Asn1Object;
use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::pkcs12::Pkcs12Ref;
use openssl::ssl::SslRef;
use openssl::stack::StackRef;
use openssl::x509::store::X509StoreBuilderRef;
use openssl::x509::verify::X509VerifyParamRef;
use openssl::x509::{X509, X509Ref, X509StoreContextRef};
use openssl_sys::{
    ASN1_OBJECT, OPENSSL_STACK, PKCS12, SSL, X509_STORE, X509_STORE_CTX, X509_VERIFY_PARAM,
    stack_st_X509,
};
use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::LazyLock;

const INIT_NO_LOAD_CONFIG: u64 = 0x80;
const CONTENT_TYPE_HANDSHAKE: c_int = 22;

/// keytool's trust attribute, which OpenSSL knows only since 3.2. If it cannot be registered, no
/// certificate has it.
static TRUSTED_KEY_USAGE: LazyLock<Nid> = LazyLock::new(|| {
    const OID: &str = "2.16.840.1.113894.746875.1.1";
    let known =
        Asn1Object::from_str(OID).map(|object| object.nid()).ok().filter(|nid| *nid != Nid::UNDEF);
    known
        .or_else(|| Nid::create(OID, "jdkTrustedKeyUsage", "JDK trusted key usage").ok())
        .unwrap_or(Nid::UNDEF)
});

type MessageCallback =
    extern "C" fn(c_int, c_int, c_int, *const c_void, usize, *mut SSL, *mut c_void);
type IssuerCallback = unsafe extern "C" fn(
    *mut X509_STORE_CTX,
    *mut openssl_sys::X509,
    *mut openssl_sys::X509,
) -> c_int;

thread_local! {
    static HANDSHAKE_MESSAGES: Cell<usize> = const { Cell::new(0) };
}

unsafe extern "C" {
    fn OPENSSL_init_crypto(options: u64, settings: *const c_void) -> c_int;
    fn OBJ_nid2obj(nid: c_int) -> *mut ASN1_OBJECT;
    fn PKCS12_unpack_authsafes(store: *const PKCS12) -> *mut OPENSSL_STACK;
    fn PKCS12_unpack_p7data(safe: *mut c_void) -> *mut OPENSSL_STACK;
    fn PKCS12_unpack_p7encdata(
        safe: *mut c_void,
        password: *const c_char,
        length: c_int,
    ) -> *mut OPENSSL_STACK;
    fn PKCS12_SAFEBAG_get0_attr(bag: *const c_void, nid: c_int) -> *const c_void;
    fn PKCS12_SAFEBAG_get1_cert(bag: *const c_void) -> *mut openssl_sys::X509;
    fn PKCS12_SAFEBAG_free(bag: *mut c_void);
    fn SSL_set_msg_callback(ssl: *mut SSL, callback: MessageCallback);
    fn X509_STORE_set_check_issued(store: *mut X509_STORE, callback: IssuerCallback);
    fn X509_STORE_CTX_get0_untrusted(context: *const X509_STORE_CTX) -> *mut stack_st_X509;
    fn X509_VERIFY_PARAM_add0_policy(
        parameters: *mut X509_VERIFY_PARAM,
        policy: *mut ASN1_OBJECT,
    ) -> c_int;
}

/// Makes OpenSSL ignore `OPENSSL_CONF` and the system's openssl.cnf, as Go and Java do. Call it
/// before any use of TLS.
pub fn ignore_system_configuration() {
    // SAFETY: The settings may be null. If initialization fails, the next use of OpenSSL reports
    // it.
    unsafe {
        OPENSSL_init_crypto(
            INIT_NO_LOAD_CONFIG | openssl_sys::OPENSSL_INIT_NO_ATEXIT,
            std::ptr::null(),
        )
    };
}

/// Counts the handshake messages that a connection receives, including key updates, for
/// [`take_handshake_messages`].
pub(crate) fn count_handshake_messages(ssl: &mut SslRef) {
    extern "C" fn count(
        is_sent: c_int,
        _: c_int,
        content_type: c_int,
        _: *const c_void,
        _: usize,
        _: *mut SSL,
        _: *mut c_void,
    ) {
        if is_sent == 0 && content_type == CONTENT_TYPE_HANDSHAKE {
            HANDSHAKE_MESSAGES.set(HANDSHAKE_MESSAGES.get() + 1);
        }
    }
    // SAFETY: The connection is valid, and the callback uses none of the pointers.
    unsafe { SSL_set_msg_callback(ssl.as_ptr(), count) }
}

/// The number of handshake messages received on this thread since the last call.
pub(crate) fn take_handshake_messages() -> usize {
    HANDSHAKE_MESSAGES.take()
}

/// Replaces the test by which OpenSSL selects issuer candidates. It verifies their signatures
/// later.
pub(crate) fn select_issuers_by_name_and_key_id(store: &mut X509StoreBuilderRef) {
    unsafe extern "C" fn select(
        _: *mut X509_STORE_CTX,
        child: *mut openssl_sys::X509,
        issuer: *mut openssl_sys::X509,
    ) -> c_int {
        // SAFETY: OpenSSL passes two valid certificates.
        let (issuer, child) = unsafe { (X509Ref::from_ptr(issuer), X509Ref::from_ptr(child)) };
        // A certificate that is itself the anchor matches without an issuer.
        (issuer != child && is_issuer_candidate(issuer, child)).into()
    }
    // SAFETY: The store is valid.
    unsafe { X509_STORE_set_check_issued(store.as_ptr(), select) }
}

/// The certificates that the peer sent in a handshake, leaf first.
pub(crate) fn presented_certificates(context: &X509StoreContextRef) -> Vec<X509> {
    // SAFETY: The context is valid. The stack is null or lives as long as the verification, and is
    // only read here.
    let stack = unsafe {
        let stack = X509_STORE_CTX_get0_untrusted(context.as_ptr());
        (!stack.is_null()).then(|| StackRef::<X509>::from_ptr(stack))
    };
    stack.into_iter().flatten().map(ToOwned::to_owned).collect()
}

/// Sets one of the `X509_V_ERR_*` codes. It selects the alert that the peer receives.
pub(crate) fn set_error(context: &mut X509StoreContextRef, code: c_int) {
    // SAFETY: The context is valid, and the function only stores the number.
    unsafe { openssl_sys::X509_STORE_CTX_set_error(context.as_ptr(), code) }
}

/// Sets the user-initial-policy-set to any-policy (RFC 5280 §6.1.1).
pub(crate) fn accept_any_policy(parameters: &mut X509VerifyParamRef) -> Result<(), ErrorStack> {
    // SAFETY: The parameters are valid. They take ownership of the object, which is static: freeing
    // it does nothing.
    let added = unsafe {
        X509_VERIFY_PARAM_add0_policy(parameters.as_ptr(), OBJ_nid2obj(Nid::ANY_POLICY.as_raw()))
    };
    if added == 1 { Ok(()) } else { Err(ErrorStack::get()) }
}

/// The certificates with keytool's trust attribute. Java trusts no others in a store. The caller
/// has verified the store's MAC.
pub(crate) fn trusted_by_java(store: &Pkcs12Ref, password: &CStr) -> Vec<X509> {
    let mut trusted = Vec::new();
    // SAFETY: Each unpack function returns a new stack, or null for another content type. Each
    // element is freed once, after its last use. `get1_cert` returns a new certificate or null. The
    // length -1 denotes a NUL-terminated password.
    unsafe {
        for safe in take_elements(PKCS12_unpack_authsafes(store.as_ptr())) {
            let stacks =
                [PKCS12_unpack_p7data(safe), PKCS12_unpack_p7encdata(safe, password.as_ptr(), -1)];
            for bag in stacks.into_iter().flat_map(|stack| take_elements(stack)) {
                if !PKCS12_SAFEBAG_get0_attr(bag, TRUSTED_KEY_USAGE.as_raw()).is_null() {
                    let certificate = PKCS12_SAFEBAG_get1_cert(bag);
                    trusted.extend((!certificate.is_null()).then(|| X509::from_ptr(certificate)));
                }
                PKCS12_SAFEBAG_free(bag);
            }
            openssl_sys::PKCS7_free(safe.cast());
        }
    }
    // The unpack function that did not apply has queued an error.
    drop(ErrorStack::get());
    trusted
}

/// Frees a stack, and passes the ownership of its elements to the caller.
///
/// # Safety
///
/// The stack is null, or valid and owned by the caller.
unsafe fn take_elements(stack: *mut OPENSSL_STACK) -> Vec<*mut c_void> {
    // SAFETY: These functions accept null; its length is -1.
    unsafe {
        let elements = (0..openssl_sys::OPENSSL_sk_num(stack))
            .map(|index| openssl_sys::OPENSSL_sk_value(stack, index))
            .collect();
        openssl_sys::OPENSSL_sk_free(stack);
        elements
    }
}
