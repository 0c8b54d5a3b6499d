//! The failure of one request to S3 or to a credential server, and whether a retry may succeed.
//!
//! Elements are found by a text search, because an error's body need not be well-formed XML: it may
//! come from a proxy.

use http::response::Parts;
use http::{HeaderMap, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use quick_xml::escape::unescape;
use std::error::Error;

/// Transient errors of S3, KMS and STS that may come with a status of 4xx.
const RETRYABLE_CODES: &[&str] = &[
    "BadDigest",
    "IDPCommunicationError",
    "IncompleteBody",
    "InternalError",
    "KMS.KMSInternalException",
    "KMS.ThrottlingException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestTimeout",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "XAmzContentSHA256Mismatch",
];
/// The errors of Google Cloud Storage, Cloudflare R2 and Alibaba OSS for an object that must not be
/// replaced.
const LOCK_CODES: &[&str] = &[
    "RetentionPolicyNotMet",
    "ObjectUnderActiveHold",
    "ObjectLockedByBucketPolicy",
    "FileImmutable",
];
/// Some servers report a used-up quota as `AccessDenied`, with one of these in the message.
const QUOTA_WORDS: &[&str] = &["quota", "cap exceeded"];
const SECRET_HEADERS: &[&str] = &[
    "authorization",
    "proxy-authorization",
    "x-amz-s3session-token",
    "x-amz-security-token",
    "x-amz-server-side-encryption-customer-key",
    "x-aws-ec2-metadata-token",
];
/// Maximum length of a server's text in an error.
const TEXT_CHARS_MAX: usize = 600;
/// Minimum length of a secret that is also redacted inside a longer word.
const DISTINCT_SECRET_BYTES_MIN: usize = 8;

/// The message contains no credentials and no control characters.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Failure {
    pub(super) kind: Kind,
    pub(super) message: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The server has never responded, so its address may be wrong.
    Unreachable,
    Transient,
    /// The bucket exists, but the object does not.
    Missing,
    PreconditionFailed,
    /// Another request for the object was in flight.
    ConcurrentWrite,
    /// The server rejects a header or a parameter.
    Unsupported,
    /// A policy denies the request, or hides that the object is missing.
    Denied,
    /// A retention lock or a hold protects the object.
    Locked,
    TooManyVersions,
    /// The object is in cold storage.
    Cold,
    /// The object has none of the requested bytes.
    OutOfRange,
    Permanent,
}

impl Failure {
    pub(super) fn permanent(message: impl ToString) -> Failure {
        Failure { kind: Kind::Permanent, message: message.to_string() }
    }

    /// Keeps the code, the message and the region. Other elements repeat the access key and the
    /// session token.
    pub(super) fn from_response(head: &Parts, body: &str, secrets: &[String]) -> Failure {
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        let code = element(body, "Code");
        let explanation = element(body, "Message");
        let is_quota = explanation.is_some_and(|text| {
            QUOTA_WORDS.iter().any(|word| text.to_ascii_lowercase().contains(word))
        });
        let kind = match (head.status.as_u16(), code.unwrap_or_default()) {
            (_, code) if LOCK_CODES.contains(&code) => Kind::Locked,
            (_, "MaxVersionsExceeded") => Kind::TooManyVersions,
            (_, "InvalidObjectState") => Kind::Cold,
            (403, "AccessDenied" | "") if !is_quota => Kind::Denied,
            (416, _) => Kind::OutOfRange,
            (501, _) | (_, "NotImplemented") | (400, "InvalidArgument" | "InvalidRequest") => {
                Kind::Unsupported
            }
            (412, _) => Kind::PreconditionFailed,
            (409, "ConditionalRequestConflict") => Kind::ConcurrentWrite,
            (404, "NoSuchKey") => Kind::Missing,
            (404 | 405, _) if header("x-amz-delete-marker") == Some("true") => Kind::Missing,
            (404, _) if body.is_empty() => Kind::Missing,
            (408 | 429 | 500..=599, _) => Kind::Transient,
            (_, code) if RETRYABLE_CODES.contains(&code) => Kind::Transient,
            _ => Kind::Permanent,
        };

        let clean = |text: &str| {
            let text = unescape(text).unwrap_or(text.into()).into_owned();
            printable(&secrets.iter().fold(text, |text, secret| redact(&text, secret)))
        };
        let mut parts = vec![head.status.to_string()];
        parts.extend([code, explanation].into_iter().flatten().map(clean));
        let mut message = parts.join(": ");

        let is_wrong_region = head.status == StatusCode::MOVED_PERMANENTLY
            || matches!(
                code,
                Some(
                    "TemporaryRedirect"
                        | "AuthorizationHeaderMalformed"
                        | "IllegalLocationConstraintException"
                )
            );
        if is_wrong_region
            && let Some(region) = header("x-amz-bucket-region").or_else(|| element(body, "Region"))
        {
            message = format!("{message}; set AWS_REGION={}", clean(region));
        }
        Failure { kind, message }
    }

    pub(super) fn with_advice(self, advice: &str) -> Failure {
        Failure {
            kind: self.kind,
            message: format!("{}; {advice}", self.message.trim_end_matches('.')),
        }
    }
}

/// Recovers the failure that our HTTP client has passed through the library.
impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Failure {
        let failure = causes(&error).find_map(|cause| cause.downcast_ref::<Failure>()).cloned();
        failure.unwrap_or_else(|| Failure {
            kind: Kind::Permanent,
            message: printable(&error.to_string()),
        })
    }
}

/// The error and its sources.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// The credentials in a request, which the response may quote.
pub(super) fn secrets(uri: &Uri, headers: &HeaderMap) -> Vec<String> {
    let mut secrets = Vec::new();
    for value in SECRET_HEADERS.iter().filter_map(|&name| headers.get(name)?.to_str().ok()) {
        let fields = ["Credential=", "Signature="]
            .map(|field| value.split_once(field)?.1.split(['/', ',']).next());
        secrets.push(value.to_owned());
        secrets.extend(fields.into_iter().flatten().map(str::to_owned));
    }
    for token in uri
        .query()
        .unwrap_or_default()
        .split('&')
        .filter_map(|pair| pair.strip_prefix("WebIdentityToken="))
    {
        secrets.push(token.to_owned());
        secrets.push(percent_decode_str(token).decode_utf8_lossy().trim().to_owned());
    }
    secrets
}

/// The text of the first XML element with this name, unless it is empty.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.trim()).filter(|text| !text.is_empty())
}

pub(super) fn printable(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

fn redact(text: &str, secret: &str) -> String {
    let mut redacted = text.to_owned();
    if secret.is_empty() {
        return redacted;
    }
    for (start, _) in text.rmatch_indices(secret) {
        let end = start + secret.len();
        let is_in_word = text[..start].ends_with(char::is_alphanumeric)
            || text[end..].starts_with(char::is_alphanumeric);
        if !is_in_word || secret.len() >= DISTINCT_SECRET_BYTES_MIN {
            redacted.replace_range(start..end, "***");
        }
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(status: u16) -> Parts {
        http::Response::builder()
            .status(status)
            .header("x-amz-bucket-region", "eu-west-1")
            .body(())
            .unwrap()
            .into_parts()
            .0
    }

    #[test]
    fn responses_are_classified_by_status_and_code() {
        for (status, code, kind) in [
            (400, "RequestTimeout", Kind::Transient),
            (400, "NotImplemented", Kind::Unsupported),
            (403, "AccessDenied", Kind::Denied),
            (403, "QuotaExceeded", Kind::Permanent),
            (403, "SignatureDoesNotMatch", Kind::Permanent),
            (409, "ObjectLockedByBucketPolicy", Kind::Locked),
            (404, "NoSuchKey", Kind::Missing),
            (404, "NoSuchBucket", Kind::Permanent),
            (404, "", Kind::Permanent),
            (409, "OperationAborted", Kind::Transient),
            (409, "ConditionalRequestConflict", Kind::ConcurrentWrite),
            (501, "", Kind::Unsupported),
            (502, "", Kind::Transient),
        ] {
            let body = format!("<Error><Code>{code}</Code></Error>");
            assert_eq!(
                Failure::from_response(&head(status), &body, &[]).kind,
                kind,
                "{status} {code}"
            );
        }
    }

    #[test]
    fn delete_marker_is_a_missing_object() {
        let mut head = head(404);
        head.headers.insert("x-amz-delete-marker", "true".parse().unwrap());
        assert_eq!(Failure::from_response(&head, "not found", &[]).kind, Kind::Missing);
    }

    #[test]
    fn character_references_are_resolved_unless_the_text_is_malformed() {
        for (text, expected) in [("&#34;a&#34;&#xA;&amp;lt;", "\"a\" &lt;"), ("a & b", "a & b")] {
            let failure =
                Failure::from_response(&head(400), &format!("<Message>{text}</Message>"), &[]);
            assert_eq!(failure.message, format!("400 Bad Request: {expected}"));
        }
    }

    #[test]
    fn message_has_the_explanation_and_the_region_but_no_credentials() {
        let mut headers = HeaderMap::new();
        headers.insert(
            "authorization",
            "AWS4-HMAC-SHA256 Credential=id/20260101/s3, Signature=0f0f".parse().unwrap(),
        );
        let secrets = secrets(&Uri::from_static("/?WebIdentityToken=a.b.c%0A"), &headers);
        let body = "<Code>Moved</Code><Message>Invalid &quot;id&quot;\n\
             0f0f\x1ba.b.c</Message><Token-0>other</Token-0>";
        assert_eq!(
            Failure::from_response(&head(301), body, &secrets).message,
            "301 Moved Permanently: Moved: Invalid \"***\" *** ***; set AWS_REGION=eu-west-1"
        );
    }
}
