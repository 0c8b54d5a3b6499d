//! Checks that Go and Java apply to a certification path in addition to OpenSSL's validation. They
//! can only reject a path.

use super::algorithms::{AlgorithmError, check_key, check_signature};
use super::certificate::Certificate;
use super::error::Rejection;
use std::net::IpAddr;
use x509_parser::prelude::{
    GeneralName, GeneralSubtree, ParsedExtension, X509Certificate, X509Version,
};

/// The implementation whose certificate validation rules apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Policy {
    /// Go's crypto/x509, as etcd uses it.
    #[default]
    Go,
    /// The JDK's PKIX trust manager, as ZooKeeper uses it.
    Java,
}

/// The side of the connection that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// Why a certificate in a path is rejected. The message completes the sentence "the certificate …".
#[derive(Debug, thiserror::Error)]
enum PathError {
    #[error(transparent)]
    Algorithm(#[from] AlgorithmError),
    #[error("is not valid for this side of the connection (extended key usage)")]
    WrongUsage,
    #[error("may not sign certificates (basic constraints, key usage)")]
    NotAnIssuer,
    #[error(
        "has a serial number that does not match the issued certificate's authority key identifier"
    )]
    AuthoritySerialMismatch,
    #[error("has a negative serial number")]
    NegativeSerial,
    #[error("has a malformed alternative name")]
    MalformedName,
    #[error("has a subject that is encoded differently in the certificate that it issued")]
    SubjectEncodingMismatch,
    #[error("has a path length constraint that the chain exceeds")]
    PathTooLong,
    #[error("excludes a name of a certificate below it (name constraints)")]
    ExcludedName,
    #[error("has no subject and no critical alternative names")]
    NoSubject,
    #[error("does not permit the common name of a certificate below it (name constraints)")]
    CommonNameNotPermitted,
    #[error("lacks the key usage digitalSignature")]
    NoDigitalSignature,
    #[error("is not valid for this side of the connection (nsCertType)")]
    WrongCertType,
    #[error("has the unsupported critical extension {0}")]
    CriticalExtension(String),
}

impl Policy {
    /// Checks a path that starts with the peer's certificate and ends with a trusted one.
    pub(crate) fn check(self, path: &[&Certificate], usage: Usage) -> Result<(), Rejection> {
        (0..path.len()).try_for_each(|depth| {
            self.check_at(path, depth, usage)
                .map_err(|problem| Rejection::at_depth(path[depth], depth, &problem))
        })
    }

    fn check_at(self, path: &[&Certificate], depth: usize, usage: Usage) -> Result<(), PathError> {
        let fields = path[depth].fields();
        let is_anchor = depth + 1 == path.len();
        check_key(path[depth], self)?;
        if !is_anchor {
            check_signature(path[depth], self)?;
        }
        require(depth == 0 || may_issue(&fields), PathError::NotAnIssuer)?;
        match self {
            Policy::Go => check_for_go(&fields, &path[..depth], usage),
            // `AdaptableX509CertSelector`
            Policy::Java if is_anchor => {
                let authority_serial =
                    path[..depth].last().and_then(|child| child.x509.authority_serial());
                let serial_matches = authority_serial
                    .is_none_or(|serial| serial == path[depth].x509.serial_number());
                require(
                    serial_matches || fields.version() != X509Version::V3,
                    PathError::AuthoritySerialMismatch,
                )
            }
            Policy::Java => check_for_java(&fields, &path[..depth], usage),
        }
    }
}

/// OpenSSL accepts a trust anchor without basic constraints. Go (`CheckSignatureFrom`) and Java
/// (`verifyTrustAnchor`) do not.
fn may_issue(fields: &X509Certificate<'_>) -> bool {
    (fields.is_ca() || fields.version() != X509Version::V3)
        && fields
            .key_usage()
            .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// crypto/x509: `processExtensions`, `isValid` and `checkChainForKeyUsage`. `below` is the path up
/// to this certificate.
fn check_for_go(
    fields: &X509Certificate<'_>,
    below: &[&Certificate],
    usage: Usage,
) -> Result<(), PathError> {
    let is_known = |name: &GeneralName<'_>| {
        matches!(
            name,
            GeneralName::DNSName(_)
                | GeneralName::IPAddress(_)
                | GeneralName::RFC822Name(_)
                | GeneralName::URI(_)
        )
    };
    require(allows_usage(fields, usage), PathError::WrongUsage)?;
    require(
        fields.raw_serial().first().is_some_and(|first| *first < 0x80),
        PathError::NegativeSerial,
    )?;
    let names = fields.subject_alternative_name();
    let are_well_formed = names.is_ok_and(|names| {
        names.is_none_or(|names| names.value.general_names.iter().all(is_well_formed))
    });
    require(are_well_formed, PathError::MalformedName)?;
    let issuer_matches_exactly = below
        .last()
        .is_none_or(|child| child.fields().issuer().as_raw() == fields.subject().as_raw());
    require(issuer_matches_exactly, PathError::SubjectEncodingMismatch)?;
    check_extensions(fields, |extension| match extension {
        ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().any(is_known),
        ParsedExtension::NameConstraints(all) => {
            bases(&all.permitted_subtrees).chain(bases(&all.excluded_subtrees)).all(is_known)
        }
        other => matches!(other, ParsedExtension::CRLDistributionPoints(_)),
    })?;
    // Unlike RFC 5280, Go counts self-issued intermediates.
    let limit =
        fields.basic_constraints().ok().flatten().and_then(|basic| basic.value.path_len_constraint);
    require(
        limit.is_none_or(|limit| below.len().saturating_sub(1) <= limit as usize),
        PathError::PathTooLong,
    )?;
    let Ok(Some(constraints)) = fields.name_constraints() else { return Ok(()) };
    let is_excluded = bases(&constraints.value.excluded_subtrees)
        .any(|base| below.iter().any(|child| go_excludes(base, child)));
    require(!is_excluded, PathError::ExcludedName)
}

fn is_well_formed(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => {
            text.is_ascii()
        }
        GeneralName::IPAddress(bytes) => matches!(bytes.len(), 4 | 16),
        other => !matches!(other, GeneralName::Invalid(..)),
    }
}

/// Unlike OpenSSL, Go applies a URI or email constraint to subdomains, and rejects a wildcard that
/// covers an excluded name.
fn go_excludes(base: &GeneralName<'_>, certificate: &Certificate) -> bool {
    certificate.x509.subject_alt_names().iter().flatten().any(|name| {
        match (base, name.uri(), name.email()) {
            (GeneralName::DNSName(excluded), ..) => {
                name.dnsname().is_some_and(|pattern| Policy::Go.matches(pattern, excluded))
            }
            (GeneralName::URI(domain), Some(uri), _) => {
                let host =
                    uri.parse::<hyper::Uri>().ok().and_then(|uri| uri.host().map(str::to_owned));
                host.is_none_or(|host| {
                    is_within(&host, domain)
                        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
                })
            }
            (GeneralName::RFC822Name(domain), _, Some(email)) => {
                email.rsplit_once('@').is_none_or(|(_, host)| is_within(host, domain))
            }
            _ => false,
        }
    })
}

/// The JDK: `EndEntityChecker`, `PKIXMasterCertPathValidator` and `NameConstraintsExtension`.
fn check_for_java(
    fields: &X509Certificate<'_>,
    below: &[&Certificate],
    usage: Usage,
) -> Result<(), PathError> {
    check_extensions(fields, |extension| {
        matches!(
            extension,
            ParsedExtension::SubjectAlternativeName(_) | ParsedExtension::NameConstraints(_)
        )
    })?;
    let has_critical_names = fields
        .subject_alternative_name()
        .is_ok_and(|names| names.is_some_and(|names| names.critical));
    require(has_critical_names || fields.subject().iter().next().is_some(), PathError::NoSubject)?;
    if !below.is_empty() {
        let is_permitted = below.iter().all(|child| permits_common_name(fields, child));
        return require(is_permitted, PathError::CommonNameNotPermitted);
    }
    require(allows_usage(fields, usage), PathError::WrongUsage)?;
    fields.extensions().iter().try_for_each(|extension| match extension.parsed_extension() {
        ParsedExtension::KeyUsage(key) => {
            require(key.digital_signature(), PathError::NoDigitalSignature)
        }
        ParsedExtension::NSCertType(kind) => require(
            if usage == Usage::Client { kind.ssl_client() } else { kind.ssl_server() },
            PathError::WrongCertType,
        ),
        _ => Ok(()),
    })
}

/// Java applies host constraints to the common name if there is no alternative name of the same
/// type.
fn permits_common_name(issuer: &X509Certificate<'_>, certificate: &Certificate) -> bool {
    let (Ok(Some(constraints)), Some(name)) =
        (issuer.name_constraints(), certificate.common_name())
    else {
        return true;
    };
    let permitted = &constraints.value.permitted_subtrees;
    let excluded = &constraints.value.excluded_subtrees;
    let (names, addresses) = certificate.hosts();
    if name.parse::<IpAddr>().is_ok() {
        return !addresses.is_empty()
            || !bases(permitted)
                .chain(bases(excluded))
                .any(|base| matches!(base, GeneralName::IPAddress(_)));
    }
    if !names.is_empty()
        || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.*".contains(&byte))
    {
        return true;
    }
    let matches = |base: &GeneralName<'_>| {
        if let GeneralName::DNSName(domain) = base { Some(is_within(&name, domain)) } else { None }
    };
    let [permitted, excluded]: [Vec<bool>; 2] =
        [permitted, excluded].map(|subtrees| bases(subtrees).filter_map(matches).collect());
    (permitted.is_empty() || permitted.contains(&true)) && !excluded.contains(&true)
}

/// Rejects a critical extension unless both Go and Java process it, or `is_processed` accepts it
/// for the current policy.
fn check_extensions(
    fields: &X509Certificate<'_>,
    is_processed: impl Fn(&ParsedExtension<'_>) -> bool,
) -> Result<(), PathError> {
    fields.extensions().iter().filter(|extension| extension.critical).try_for_each(|extension| {
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::InhibitAnyPolicy(_) => Ok(()),
            other if is_processed(other) => Ok(()),
            _ => Err(PathError::CriticalExtension(extension.oid.to_string())),
        }
    })
}

/// Unlike OpenSSL, Go and Java honor anyExtendedKeyUsage.
fn allows_usage(fields: &X509Certificate<'_>, usage: Usage) -> bool {
    fields.extended_key_usage().is_ok_and(|extension| {
        let allowed = extension.map(|extension| extension.value);
        allowed.is_none_or(|allowed| {
            allowed.any
                || if usage == Usage::Client { allowed.client_auth } else { allowed.server_auth }
        })
    })
}

fn bases<'a>(
    subtrees: &'a Option<Vec<GeneralSubtree<'a>>>,
) -> impl Iterator<Item = &'a GeneralName<'a>> {
    subtrees.iter().flatten().map(|subtree| &subtree.base)
}

fn is_within(host: &str, domain: &str) -> bool {
    let host = host.to_ascii_lowercase();
    let prefix = host.strip_suffix(&domain.to_ascii_lowercase());
    prefix.is_some_and(|prefix| {
        prefix.is_empty() || prefix.ends_with('.') || domain.is_empty() || domain.starts_with('.')
    })
}

fn require(condition: bool, problem: PathError) -> Result<(), PathError> {
    if condition { Ok(()) } else { Err(problem) }
}
