//! The `--discovery-*` flags.

use super::tls::{key_pair, path};
use crate::command::error::{ConfigError, invalid};
use crate::command::flags;
use crate::command::sources::FlagValues;
use crate::config::{Discovery, DiscoveryCredentials, DiscoveryService};
use etcd_wire::url::{Scheme, Url};

pub(super) fn read(
    values: &FlagValues,
    is_first_start: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<Discovery>, ConfigError> {
    let [has_v2, has_dns, has_service] =
        ["discovery", "discovery-srv", "discovery-endpoints"].map(|flag| values.is_changed(flag));
    let has_list =
        values.is_changed("initial-cluster") && !values.text("initial-cluster").is_empty();

    if [has_list, has_v2, has_dns, has_service].into_iter().filter(|is_set| *is_set).count() > 1 {
        return invalid(
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
             \"discovery\", \"discovery-endpoints\" or \"discovery-srv\"",
        );
    }
    if has_service != values.is_changed("discovery-token") {
        return invalid("both --discovery-token and --discovery-endpoints must be set");
    }

    if has_v2 && is_first_start {
        return invalid(
            "--discovery is not supported, and without it this member would bootstrap its own \
             cluster; use --discovery-endpoints, --discovery-srv or --initial-cluster",
        );
    }
    if !has_dns && values.is_changed("discovery-srv-name") {
        warnings.push("--discovery-srv-name has no effect without --discovery-srv".to_owned());
    }

    if has_service {
        if is_first_start && values.text("initial-cluster-state") == "existing" {
            return invalid(
                "--discovery-endpoints only bootstraps a new cluster; to join, use the flags that \
                 `member add` prints",
            );
        }
        if values.is_changed("initial-cluster-token") {
            warnings.push(
                "--initial-cluster-token has no effect, because --discovery-token replaces it"
                    .to_owned(),
            );
        }
        return Ok(Some(Discovery::Service(Box::new(service(values)?))));
    }

    let options = flags::all()
        .filter(|flag| flag.key.is_some_and(|key| key.starts_with("discovery-config.")));
    let unused = options.filter(|flag| values.is_changed(flag.name));
    warnings.extend(
        unused.map(|flag| format!("--{} has no effect without --discovery-endpoints", flag.name)),
    );
    let [domain, suffix] =
        ["discovery-srv", "discovery-srv-name"].map(|flag| values.text(flag).to_owned());
    Ok(has_dns.then_some(Discovery::Dns { domain, suffix }))
}

fn service(values: &FlagValues) -> Result<DiscoveryService, ConfigError> {
    let tls = tls::Settings {
        identity: key_pair(values, "discovery-cert", "discovery-key")?,
        ca_file: path(values, "discovery-cacert"),
        server_name: Some(values.text("discovery-server-name").to_owned())
            .filter(|name| !name.is_empty()),
        insecure_skip_verify: values.bool("discovery-insecure-skip-tls-verify"),
        ..tls::Settings::default()
    };

    let scheme = if tls == tls::Settings::default() && values.bool("discovery-insecure-transport") {
        "http"
    } else {
        "https"
    };
    let parse = |endpoint: &String| {
        let url = match endpoint.trim_end_matches('/') {
            "" => return invalid("--discovery-endpoints must not contain empty endpoints"),
            url if url.contains(":/") => Url::parse(url),
            authority => Url::parse(&format!("{scheme}://{authority}")),
        };
        url.or_else(|error| invalid(format!("--discovery-endpoints: {error}")))
    };

    let credentials = match (values.text("discovery-user"), values.text("discovery-password")) {
        ("", "") => None,
        ("", _) => return invalid("--discovery-password requires --discovery-user"),
        (user, "") => Some(user.split_once(':').unwrap_or((user, ""))),
        pair => Some(pair),
    };
    let credentials = match (credentials, values.text("discovery-auth-token")) {
        (None, "") => None,
        (None, token) => Some(DiscoveryCredentials::Token(token.to_owned())),
        (Some((user, password)), "") => Some(DiscoveryCredentials::Password {
            user: user.to_owned(),
            password: password.to_owned(),
        }),
        (Some(_), _) => {
            return invalid("--discovery-user and --discovery-auth-token are mutually exclusive");
        }
    };

    if values.duration("discovery-request-timeout").is_zero() {
        return invalid("--discovery-request-timeout must be >0, such as 5s");
    }

    let endpoints: Vec<Url> =
        values.list("discovery-endpoints").iter().map(parse).collect::<Result<_, _>>()?;
    if let Some(url) = endpoints.iter().find(|url| url.scheme() == Scheme::Http)
        && scheme == "https"
    {
        return invalid(format!(
            "--discovery-endpoints: {url} would ignore the TLS settings for discovery; use \
             https://, or remove them"
        ));
    }

    Ok(DiscoveryService {
        endpoints,
        token: values.text("discovery-token").to_owned(),
        dial_timeout: values.duration("discovery-dial-timeout"),
        request_timeout: values.duration("discovery-request-timeout"),
        keepalive_time: values.duration("discovery-keepalive-time"),
        keepalive_timeout: values.duration("discovery-keepalive-timeout"),
        tls,
        credentials,
    })
}
