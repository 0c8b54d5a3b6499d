//! The trusted certificates, and path validation (RFC 5280 §6) by OpenSSL.
//!
//! OpenSSL tries only the first issuer with a matching name. Go and Java try all, which matters
//! during CA rotation, so each candidate trust anchor is validated separately.

use super::algorithms::{check_key, check_signature};
use super::certificate::{Certificate, date, is_issuer_candidate};
use super::error::Rejection;
use super::ffi;
use super::policy::{Policy, Usage};
use openssl::asn1::{Asn1Object, Asn1OctetString, Asn1Time};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{PKey, Private};
use openssl::stack::Stack;
use openssl::x509::extension::BasicConstraints;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509Extension, X509StoreContext, X509StoreContextRef};
use openssl_sys as codes;
use x509_parser::prelude::ParsedExtension;

/// The JDK's `jdk.tls.maxCertificateChainLength`. It also bounds the work for one handshake.
const MAX_PRESENTED: usize = 10;

pub(crate) struct TrustStore {
    trusted: Vec<Certificate>,
    policy: Policy,
    /// Signs adapted anchors. Nothing verifies an anchor's signature.
    placeholder_key: PKey<Private>,
}

impl TrustStore {
    pub(crate) fn new(trusted: Vec<Certificate>, policy: Policy) -> Result<TrustStore, ErrorStack> {
        Ok(TrustStore { trusted, policy, placeholder_key: PKey::generate_ed25519()? })
    }

    pub(crate) fn certificates(&self) -> &[Certificate] {
        &self.trusted
    }

    /// Validates the certificates that a peer presented, leaf first.
    pub(crate) fn validate(
        &self,
        presented: &[Certificate],
        usage: Usage,
    ) -> Result<(), Rejection> {
        if presented.is_empty() || presented.len() > MAX_PRESENTED {
            return Err(Rejection::new(format!(
                "peer sent {} certificates; the maximum is {MAX_PRESENTED}",
                presented.len()
            )));
        }
        let leaf = &presented[0];
        check_key(leaf, self.policy).map_err(|problem| Rejection::at_depth(leaf, 0, &problem))?;
        match self.policy {
            Policy::Go if self.trusted.contains(leaf) => {
                validate_path(&leaf.x509, &[], &leaf.x509)?;
                return self.policy.check(&[leaf], usage);
            }
            // `PKIXValidator` compares the subject and the key, and checks nothing else.
            Policy::Java
                if self.trusted.iter().any(|trusted| has_same_subject_and_key(trusted, leaf)) =>
            {
                return Ok(());
            }
            Policy::Go | Policy::Java => {}
        }
        check_signature(leaf, self.policy)
            .map_err(|problem| Rejection::at_depth(leaf, 0, &problem))?;
        let mut rejection = unknown_issuer();
        for child in presented {
            for trusted in self.trusted.iter().filter(|trusted| trusted.has_issuer_name_of(child)) {
                match self.validate_through(presented, child, trusted, usage) {
                    Ok(()) => return Ok(()),
                    Err(specific) if rejection == unknown_issuer() => rejection = specific,
                    Err(_) => {}
                }
            }
        }
        Err(rejection)
    }

    /// Validates the path that reaches `trusted` through `child`.
    fn validate_through(
        &self,
        presented: &[Certificate],
        child: &Certificate,
        trusted: &Certificate,
        usage: Usage,
    ) -> Result<(), Rejection> {
        let leaf = &presented[0];
        let anchor = self.anchor(trusted, child)?;
        // OpenSSL prefers the first candidate, so `child` wins over a cross-signed twin.
        let untrusted: Vec<&Certificate> = [child].into_iter().chain(&presented[1..]).collect();
        let path = if child == leaf && resembles_self_signed(leaf, trusted) {
            validate_direct_issue(&leaf.x509, &anchor)?
        } else {
            validate_path(&leaf.x509, &untrusted, &anchor)?
        };
        let below_anchor = path[..path.len() - 1]
            .iter()
            .map(|x509| presented.iter().find(|sent| sent.x509 == *x509));
        let path: Option<Vec<&Certificate>> = below_anchor.chain([Some(trusted)]).collect();
        self.policy.check(&path.ok_or_else(unknown_issuer)?, usage)
    }

    /// A trusted certificate, reduced to the fields that Go or Java uses.
    ///
    /// Java ignores an anchor's validity and constraints. Go enforces them, but treats the
    /// authority key identifier as a hint.
    fn anchor(&self, trusted: &Certificate, child: &Certificate) -> Result<X509, ErrorStack> {
        let original = &trusted.x509;
        let fields = trusted.fields();
        if self.policy == Policy::Go && is_issuer_candidate(original, &child.x509) {
            return Ok(original.clone());
        }
        let mut anchor = X509::builder()?;
        anchor.set_version(2)?;
        anchor.set_serial_number(original.serial_number())?;
        anchor.set_subject_name(original.subject_name())?;
        anchor.set_issuer_name(original.issuer_name())?;
        anchor.set_pubkey(&*original.public_key()?)?;
        match self.policy {
            Policy::Go => {
                anchor.set_not_before(original.not_before())?;
                anchor.set_not_after(original.not_after())?;
            }
            Policy::Java => {
                anchor.set_not_before(&*Asn1Time::from_unix(0)?)?;
                anchor.set_not_after(&*Asn1Time::days_from_now(1)?)?;
            }
        }
        // `Policy::check` decides from the original certificate whether it may issue.
        if self.policy == Policy::Java || fields.extensions().is_empty() {
            anchor.append_extension(BasicConstraints::new().ca().build()?)?;
        }
        for extension in fields.extensions() {
            let is_key_identifier =
                matches!(extension.parsed_extension(), ParsedExtension::SubjectKeyIdentifier(_));
            if is_key_identifier == (self.policy == Policy::Java) {
                let id = Asn1Object::from_str(&extension.oid.to_id_string())?;
                let value = Asn1OctetString::new_from_bytes(extension.value)?;
                anchor.append_extension(X509Extension::new_from_der(
                    &id,
                    extension.critical,
                    &value,
                )?)?;
            }
        }
        anchor.sign(&self.placeholder_key, MessageDigest::null())?;
        Ok(anchor.build())
    }
}

/// Returns the validated path, from `leaf` to `anchor`.
fn validate_path(
    leaf: &X509,
    untrusted: &[&Certificate],
    anchor: &X509,
) -> Result<Vec<X509>, Rejection> {
    let mut parameters = X509VerifyParam::new()?;
    parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::POLICY_CHECK)?;
    ffi::accept_any_policy(&mut parameters)?;
    let mut store = X509StoreBuilder::new()?;
    ffi::select_issuers_by_name_and_key_id(&mut store);
    store.set_param(&parameters)?;
    store.add_cert(anchor.clone())?;
    let mut intermediates = Stack::new()?;
    untrusted.iter().try_for_each(|certificate| intermediates.push(certificate.x509.clone()))?;
    X509StoreContext::new()?.init(&store.build(), leaf, &intermediates, |context| {
        let is_valid = context.verify_cert()?;
        let path: Vec<X509> =
            context.chain().into_iter().flatten().map(ToOwned::to_owned).collect();
        Ok(if is_valid && path.last() == Some(anchor) { Ok(path) } else { Err(explain(context)) })
    })?
}

/// OpenSSL treats a certificate as self-signed, and builds no path, if it has its CA's subject and
/// no key identifiers. Go's tools issue such certificates.
fn resembles_self_signed(leaf: &Certificate, trusted: &Certificate) -> bool {
    let has_constraints = [leaf, trusted].iter().any(|certificate| {
        certificate.fields().extensions().iter().any(|extension| {
            matches!(
                extension.parsed_extension(),
                ParsedExtension::NameConstraints(_) | ParsedExtension::PolicyConstraints(_)
            )
        })
    });
    is_issuer_candidate(&leaf.x509, &leaf.x509) && !has_constraints
}

/// Verifies the signature, then validates each certificate individually. Without constraints, this
/// equals full path validation.
fn validate_direct_issue(leaf: &X509, anchor: &X509) -> Result<Vec<X509>, Rejection> {
    if !leaf.verify(&*anchor.public_key()?).unwrap_or(false) {
        return Err(unknown_issuer());
    }
    Ok([validate_path(leaf, &[], leaf)?, validate_path(anchor, &[], anchor)?].concat())
}

fn has_same_subject_and_key(one: &Certificate, other: &Certificate) -> bool {
    one.x509.subject_name().try_cmp(other.x509.subject_name()).is_ok_and(|order| order.is_eq())
        && one.fields().public_key().raw == other.fields().public_key().raw
}

fn unknown_issuer() -> Rejection {
    let reason = "peer certificate is not signed by a trusted CA".to_owned();
    Rejection { code: codes::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, reason }
}

fn explain(context: &X509StoreContextRef) -> Rejection {
    let error = context.error();
    let Some(certificate) =
        context.current_cert().and_then(|x509| Certificate::new(x509.to_owned()))
    else {
        return Rejection::new(format!("peer certificate chain is invalid: {error}"));
    };
    let validity = certificate.fields().validity().clone();
    let (code, problem) = match error.as_raw() {
        codes::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | codes::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | codes::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN
        | codes::X509_V_ERR_CERT_SIGNATURE_FAILURE => return unknown_issuer(),
        code @ codes::X509_V_ERR_CERT_HAS_EXPIRED => {
            (code, format!("expired on {}", date(validity.not_after)))
        }
        codes::X509_V_ERR_CERT_NOT_YET_VALID => (
            codes::X509_V_ERR_CERT_HAS_EXPIRED,
            format!("is not valid before {}", date(validity.not_before)),
        ),
        _ => (codes::X509_V_ERR_CERT_REJECTED, format!("is invalid: {error}")),
    };
    Rejection {
        code,
        ..Rejection::at_depth(&certificate, context.error_depth() as usize, &problem)
    }
}
