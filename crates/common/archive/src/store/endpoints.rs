//! The addresses of S3, STS and the instance metadata service, as the AWS SDKs select them. The S3
//! library knows neither the other partitions nor the FIPS and dual-stack endpoints.

use super::error::ConfigError;
use super::variables::Variables;
use http::Uri;

pub(super) const DEFAULT_REGION: &str = "us-east-1";
const USE_FIPS: &str = "AWS_USE_FIPS_ENDPOINT";
const USE_DUAL_STACK: &str = "AWS_USE_DUALSTACK_ENDPOINT";
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
const METADATA_MODE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE";
/// The variables with a service's address, in the order of precedence.
const S3_VARIABLES: [&str; 2] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
const STS_VARIABLES: [&str; 2] = ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"];

/// The partitions with their own domains: the prefix of their regions, their domain, and their
/// domain for dual-stack STS.
const PARTITIONS: [(&str, &str, &str); 6] = [
    ("cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"),
    ("eusc-", "amazonaws.eu", "api.amazonwebservices.eu"),
    ("us-iso-", "c2s.ic.gov", "api.aws.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov", "api.aws.scloud"),
    ("eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"),
];

/// The settings from which AWS's host names follow.
struct Aws<'a> {
    region: &'a str,
    domain: &'static str,
    dual_stack_domain: &'static str,
    is_fips: bool,
    is_dual_stack: bool,
}

/// Applies `AWS_IGNORE_CONFIGURED_ENDPOINT_URLS`, and reports the variables that others override.
pub(super) fn select(
    variables: &mut Variables,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    if variables.boolean("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")? == Some(true) {
        for name in S3_VARIABLES.into_iter().chain(STS_VARIABLES) {
            if variables.remove(name) {
                warnings.push(format!(
                    "{name} has no effect: AWS_IGNORE_CONFIGURED_ENDPOINT_URLS is set"
                ));
            }
        }
    }

    let Some(s3_variable) = S3_VARIABLES.into_iter().find(|name| variables.has(name)) else {
        return Ok(());
    };
    for name in [USE_FIPS, USE_DUAL_STACK] {
        if variables.boolean(name)? == Some(true) {
            warnings.push(format!("{name} has no effect on S3: {s3_variable} takes precedence"));
        }
    }

    let uses_sts = variables.credential_source() == Some("AWS_WEB_IDENTITY_TOKEN_FILE");
    let is_for_sts = uses_sts && !variables.has("AWS_ENDPOINT_URL_STS");
    if !is_for_sts
        && variables.get("AWS_ENDPOINT_URL").is_some_and(|url| Some(url) != variables.endpoint())
    {
        warnings.push(
            "AWS_ENDPOINT_URL has no effect: AWS_ENDPOINT_URL_S3 takes precedence".to_owned(),
        );
    }
    Ok(())
}

/// Without the bucket.
pub(super) fn s3(variables: &Variables) -> Result<String, ConfigError> {
    if let Some(url) = configured(variables, &S3_VARIABLES)? {
        return Ok(url);
    }

    let Aws { region, domain, is_fips, is_dual_stack, .. } = Aws::new(variables)?;
    if is_fips && region.starts_with("cn-") {
        return Err(ConfigError::NoFipsEndpoint { region: region.to_owned() });
    }
    let service = if is_fips { "s3-fips" } else { "s3" };
    let stack = if is_dual_stack { ".dualstack" } else { "" };
    Ok(format!("https://{service}{stack}.{region}.{domain}"))
}

pub(super) fn is_s3_fips(variables: &Variables) -> Result<bool, ConfigError> {
    Ok(variables.endpoint().is_none() && Aws::new(variables)?.is_fips)
}

pub(super) fn sts(variables: &Variables) -> Result<String, ConfigError> {
    if let Some(url) = configured(variables, &STS_VARIABLES)? {
        return Ok(url);
    }

    let Aws { region, domain, dual_stack_domain, is_fips, is_dual_stack } = Aws::new(variables)?;
    // GovCloud's ordinary endpoint is its FIPS endpoint.
    let has_fips_name = is_fips && (is_dual_stack || !region.starts_with("us-gov-"));
    let service = if has_fips_name { "sts-fips" } else { "sts" };
    let domain = if is_dual_stack { dual_stack_domain } else { domain };
    Ok(format!("https://{service}.{region}.{domain}"))
}

pub(super) fn instance_metadata(
    variables: &Variables,
    warnings: &mut Vec<String>,
) -> Result<String, ConfigError> {
    let default = match variables.get(METADATA_MODE) {
        Some(mode) if mode.eq_ignore_ascii_case("ipv6") => "http://[fd00:ec2::254]",
        Some(mode) if !mode.eq_ignore_ascii_case("ipv4") => {
            return Err(ConfigError::invalid(METADATA_MODE, mode, "IPv4 or IPv6"));
        }
        _ => "http://169.254.169.254",
    };

    // The second variable is the S3 library's.
    let url = configured(variables, &[METADATA_ENDPOINT, "AWS_METADATA_ENDPOINT"])?;
    if url.is_some() && variables.has(METADATA_MODE) {
        warnings
            .push(format!("{METADATA_MODE} has no effect: {METADATA_ENDPOINT} takes precedence"));
    }
    Ok(url.unwrap_or_else(|| default.to_owned()))
}

/// The value of the first variable that is set. The error omits it, because it may contain
/// credentials.
fn configured(variables: &Variables, names: &[&str]) -> Result<Option<String>, ConfigError> {
    let Some((name, url)) = names.iter().find_map(|name| Some((name, variables.get(name)?))) else {
        return Ok(None);
    };
    let is_url =
        url.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    if !is_url || !url.is_ascii() || url.contains(['@', '?', '#']) {
        return Err(ConfigError::InvalidEndpoint { name: (*name).to_owned() });
    }
    Ok(Some(url.trim_end_matches('/').to_owned()))
}

impl Aws<'_> {
    fn new(variables: &Variables) -> Result<Aws<'_>, ConfigError> {
        let region = variables.get("AWS_REGION").unwrap_or(DEFAULT_REGION);
        if !region.chars().all(|it| it.is_ascii_alphanumeric() || it == '-') {
            return Err(ConfigError::invalid("AWS_REGION", region, "a name such as eu-west-1"));
        }

        let partition = PARTITIONS.into_iter().find(|(prefix, ..)| region.starts_with(prefix));
        let (_, domain, dual_stack_domain) = partition.unwrap_or(("", "amazonaws.com", "api.aws"));
        Ok(Aws {
            region,
            domain,
            dual_stack_domain,
            is_fips: variables.boolean(USE_FIPS)? == Some(true),
            is_dual_stack: variables.boolean(USE_DUAL_STACK)? == Some(true),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names are those that botocore's endpoint rules give.
    #[test]
    fn host_names_follow_the_partition_and_the_variant() {
        for (region, is_fips, is_dual_stack, s3_host, sts_host) in [
            ("", false, false, "s3.us-east-1.amazonaws.com", "sts.us-east-1.amazonaws.com"),
            (
                "",
                true,
                false,
                "s3-fips.us-east-1.amazonaws.com",
                "sts-fips.us-east-1.amazonaws.com",
            ),
            ("", false, true, "s3.dualstack.us-east-1.amazonaws.com", "sts.us-east-1.api.aws"),
            (
                "us-gov-west-1",
                true,
                false,
                "s3-fips.us-gov-west-1.amazonaws.com",
                "sts.us-gov-west-1.amazonaws.com",
            ),
            (
                "us-gov-west-1",
                true,
                true,
                "s3-fips.dualstack.us-gov-west-1.amazonaws.com",
                "sts-fips.us-gov-west-1.api.aws",
            ),
            (
                "cn-north-1",
                false,
                false,
                "s3.cn-north-1.amazonaws.com.cn",
                "sts.cn-north-1.amazonaws.com.cn",
            ),
            (
                "cn-north-1",
                false,
                true,
                "s3.dualstack.cn-north-1.amazonaws.com.cn",
                "sts.cn-north-1.api.amazonwebservices.com.cn",
            ),
            (
                "eusc-de-east-1",
                false,
                false,
                "s3.eusc-de-east-1.amazonaws.eu",
                "sts.eusc-de-east-1.amazonaws.eu",
            ),
            (
                "us-iso-east-1",
                true,
                false,
                "s3-fips.us-iso-east-1.c2s.ic.gov",
                "sts-fips.us-iso-east-1.c2s.ic.gov",
            ),
            (
                "us-isob-east-1",
                false,
                true,
                "s3.dualstack.us-isob-east-1.sc2s.sgov.gov",
                "sts.us-isob-east-1.api.aws.scloud",
            ),
            (
                "eu-isoe-west-1",
                false,
                false,
                "s3.eu-isoe-west-1.cloud.adc-e.uk",
                "sts.eu-isoe-west-1.cloud.adc-e.uk",
            ),
            (
                "us-isof-south-1",
                false,
                false,
                "s3.us-isof-south-1.csp.hci.ic.gov",
                "sts.us-isof-south-1.csp.hci.ic.gov",
            ),
        ] {
            let flags =
                [(USE_FIPS, is_fips.to_string()), (USE_DUAL_STACK, is_dual_stack.to_string())];
            let variables =
                Variables::new(flags.into_iter().chain([("AWS_REGION", region.to_owned())]))
                    .unwrap();
            assert_eq!(s3(&variables).unwrap(), format!("https://{s3_host}"));
            assert_eq!(sts(&variables).unwrap(), format!("https://{sts_host}"));
        }
    }
}
