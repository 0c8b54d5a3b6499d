//! Puts the bucket's name into the path of a request, or into its host name. The S3 library does
//! the latter only for AWS's ordinary endpoints, and does not read the AWS CLI's
//! `addressing_style`.

use super::endpoints;
use super::error::ConfigError;
use super::variables::Variables;
use http::Uri;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use std::net::IpAddr;

const STYLE: &str = "AWS_S3_ADDRESSING_STYLE";
/// The S3 library's variable. Its users may have put the bucket into the endpoint, as the library
/// requires.
const IS_VIRTUAL: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";

pub(super) fn configure(
    builder: AmazonS3Builder,
    bucket: &str,
    variables: &Variables,
    warnings: &mut Vec<String>,
) -> Result<AmazonS3Builder, ConfigError> {
    let endpoint = endpoints::s3(variables)?;
    // AWS's FIPS endpoints need the bucket in the host name.
    let is_virtual = is_virtual(variables, warnings)?.unwrap_or(endpoints::is_s3_fips(variables)?);
    let builder = builder.with_bucket_name(bucket).with_virtual_hosted_style_request(is_virtual);

    // The library derives the zone's host name, but knows only the ordinary endpoints.
    if variables.endpoint().is_none() && variables.boolean("AWS_S3_EXPRESS")? == Some(true) {
        let region = variables.get("AWS_REGION").unwrap_or(endpoints::DEFAULT_REGION);
        if endpoint != format!("https://s3.{region}.amazonaws.com") {
            return Err(ConfigError::NoExpressEndpoint);
        }
        return Ok(builder);
    }

    let builder = builder.with_config(Key::S3Endpoint, &endpoint);
    if !is_virtual {
        return Ok(builder);
    }

    let uri: Uri = endpoint.parse().map_err(ConfigError::EndpointSyntax)?;
    let host = uri.host().unwrap_or_default();
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || bucket.contains(|it: char| it.is_ascii_uppercase())
    {
        let setting = if variables.has(IS_VIRTUAL) {
            IS_VIRTUAL.to_owned()
        } else {
            format!("{STYLE} or addressing_style")
        };
        warnings.push(format!(
            "{setting} has no effect: it needs a host name in AWS_ENDPOINT_URL, and a lowercase \
             bucket name"
        ));
        return Ok(builder.with_virtual_hosted_style_request(false));
    }

    let may_have_bucket = variables.has(IS_VIRTUAL) && variables.endpoint().is_some();
    let has_bucket = may_have_bucket && format!("{host}.").starts_with(&format!("{bucket}."));
    let url =
        if has_bucket { endpoint } else { endpoint.replacen("://", &format!("://{bucket}."), 1) };
    Ok(builder.with_config(Key::S3Endpoint, url))
}

fn is_virtual(
    variables: &Variables,
    warnings: &mut Vec<String>,
) -> Result<Option<bool>, ConfigError> {
    let by_style = match variables.get(STYLE) {
        None | Some("auto") => None,
        Some("path") => Some(false),
        Some("virtual") => Some(true),
        Some(other) => {
            return Err(ConfigError::invalid(
                &format!("{STYLE} or addressing_style"),
                other,
                "virtual, path or auto",
            ));
        }
    };
    let by_flag = variables.boolean(IS_VIRTUAL)?;

    if by_style.zip(by_flag).is_some_and(|(by_style, by_flag)| by_style != by_flag) {
        warnings.push(format!(
            "{STYLE} or addressing_style has no effect: {IS_VIRTUAL} takes precedence"
        ));
    }
    Ok(by_flag.or(by_style))
}
