//! `quorate check`: validates a configuration and prints its effect, without starting a server.

mod environment_file;

use crate::{args, habits};
use cli::check::{CheckReport, StartupFailure};
use cli::text;
use environment_file::{EnvironmentFile, is_etcd_variable};
use std::path::Path;
use std::process::ExitCode;

/// The format of a configuration file, detected from its contents.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConfigFormat {
    /// etcd's YAML.
    Yaml,
    /// `ETCD_NAME=…` lines, as in /etc/default/etcd.
    Variables,
    /// ZooKeeper's zoo.cfg.
    ZooCfg,
    /// The login modules for ZooKeeper's SASL.
    Jaas,
}

pub(crate) fn run(options: &args::CheckArgs) -> ExitCode {
    let missing_file = options.file.as_deref().filter(|path| !path.exists()).and_then(Path::to_str);
    if let Some(name @ ("perf" | "datascale")) = missing_file {
        eprintln!("quorate: {}", habits::etcdctl_hint(&format!("check {name}")));
        return ExitCode::from(2);
    }
    match dry_run(options) {
        Ok(CheckReport { facts, warnings }) => {
            let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
            let facts = facts.iter().map(|(name, fact)| format!("{name:width$}  {fact}\n"));
            let output: String = facts
                .chain(warnings.iter().map(|warning| format!("warning: {warning}\n")))
                .collect();
            // Ignore write errors: the reader may close the pipe early.
            let _ = cli::text::write_stdout(output.as_bytes());
            if options.strict && !warnings.is_empty() {
                eprintln!(
                    "quorate: check failed: --strict treats warnings as errors (found {})",
                    warnings.len()
                );
                return ExitCode::FAILURE;
            }
            ExitCode::SUCCESS
        }
        Err(StartupFailure { reason, code }) => {
            eprintln!("quorate: the server would not start: {reason}");
            ExitCode::from(code)
        }
    }
}

fn dry_run(options: &args::CheckArgs) -> Result<CheckReport, StartupFailure> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let Some(path) = &options.file else {
        let environment: Vec<(String, String)> =
            environment.filter(|(name, _)| name.starts_with("ETCD_")).collect();
        if environment.is_empty() && options.flags.is_empty() {
            let reason = "nothing to check: specify an etcd.yml, a zoo.cfg or a file of ETCD_* variables, \
                 set ETCD_* variables, or pass etcd flags after --";
            return Err(StartupFailure { reason: reason.to_owned(), code: 2 });
        }
        return etcd_server::command::dry_run(&options.flags, environment);
    };
    let bytes = storage::whole_file::read(path).map_err(|error| StartupFailure {
        reason: format!("cannot read {}: {error}", path.display()),
        code: 2,
    })?;
    let content = String::from_utf8_lossy(&text::utf8(&bytes)).replace('\r', "\n");
    match detect_format(path, &content) {
        // A config file overrides all flags. Pass them anyway, so that this is reported.
        ConfigFormat::Yaml => etcd_server::command::dry_run(
            &[&["--config-file".to_owned(), path.display().to_string()], &options.flags[..]]
                .concat(),
            Vec::new(),
        ),
        ConfigFormat::Variables => check_environment_file(path, &bytes, &options.flags),
        ConfigFormat::ZooCfg | ConfigFormat::Jaas if !options.flags.is_empty() => {
            let reason = format!(
                "{} is a ZooKeeper configuration and cannot be combined with etcd flags after --",
                path.display()
            );
            Err(StartupFailure { reason, code: 2 })
        }
        ConfigFormat::ZooCfg => zookeeper_server::command::dry_run(path),
        ConfigFormat::Jaas => zookeeper_server::command::check_jaas(path),
    }
}

fn check_environment_file(
    path: &Path,
    bytes: &[u8],
    flags: &[String],
) -> Result<CheckReport, StartupFailure> {
    let file = EnvironmentFile::parse(bytes).map_err(|reason| StartupFailure {
        reason: format!("invalid {}: {reason}", path.display()),
        code: 2,
    })?;
    let flags = [file.flags(), flags.to_vec()].concat();
    let variables: Vec<(String, String)> = file.variables.into_iter().collect();

    match etcd_server::command::dry_run(&flags, variables) {
        Ok(report) => Ok(CheckReport {
            facts: report.facts,
            warnings: [file.warnings, report.warnings].concat(),
        }),
        Err(mut failure) => {
            // The file's syntax may be the cause.
            failure
                .reason
                .extend(file.warnings.iter().map(|warning| format!("\nwarning: {warning}")));
            Err(failure)
        }
    }
}

/// Returns the lines that are neither blank nor comments.
fn content_lines(content: &str) -> impl Iterator<Item = &str> {
    content
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with(['#', '!', ';']))
}

fn detect_format(path: &Path, content: &str) -> ConfigFormat {
    let is_variable = |line: &str| {
        is_etcd_variable(
            line.trim_start_matches("export ").trim_start().split('=').next().unwrap_or_default(),
        )
    };
    // Debian's default file contains only comments.
    let comments = content.lines().map(|line| line.trim_start_matches(['#', ' ']));
    if content_lines(content).any(is_variable)
        || (content_lines(content).next().is_none() && comments.into_iter().any(is_variable))
    {
        return ConfigFormat::Variables;
    }
    let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    // YAML has `name: m1`, whereas ZooKeeper keys are usually followed by `=`.
    let is_property = |line: &str| {
        line.find('=').is_some_and(|at| !line[..at].contains([':', '"', '\'', '-', '{']))
    };
    let starts_with_property = content_lines(content).next().is_some_and(is_property);
    let is_jaas =
        content.contains('{') && content_lines(content).any(|line| line.contains("LoginModule"));
    match extension {
        "cfg" | "properties" if starts_with_property || !is_jaas => ConfigFormat::ZooCfg,
        "yml" | "yaml" => ConfigFormat::Yaml,
        _ if is_jaas => ConfigFormat::Jaas,
        _ if starts_with_property => ConfigFormat::ZooCfg,
        _ => ConfigFormat::Yaml,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_detected_from_contents() {
        for (name, content, expected) in [
            (
                "etcd.yml",
                "# m1\nname: m1\ninitial-cluster: m1=http://127.0.0.1:2380\n",
                ConfigFormat::Yaml,
            ),
            (
                "etcd.conf",
                "name: 'm1'\r\nlisten-client-urls: \"http://a:1?b=c\"\r\n",
                ConfigFormat::Yaml,
            ),
            ("etcd", "# etcd\nDAEMON_ARGS=\"\"\nETCD_NAME=\"m1\"\n", ConfigFormat::Variables),
            ("env", "export ETCD_NAME=m1\n", ConfigFormat::Variables),
            ("etcd", "# ETCD_NAME=\"m1\"\n\n# DAEMON_ARGS=\"\"\n", ConfigFormat::Variables),
            ("pod.yaml", "kind: Pod\nspec:\n  command: [etcd, --name=m1]\n", ConfigFormat::Yaml),
            ("jaas.cfg", "Server\n{\n a.DigestLoginModule required;\n};\n", ConfigFormat::Jaas),
            (
                "zoo.cfg",
                "dataDir=${base}\nsasl.jaas.config=a.PlainLoginModule required;\n",
                ConfigFormat::ZooCfg,
            ),
            ("zoo.cfg", "dataDir /data\n", ConfigFormat::ZooCfg),
            ("zookeeper", "tickTime = 2000\nserver.1=a:2888:3888\n", ConfigFormat::ZooCfg),
        ] {
            assert_eq!(detect_format(Path::new(name), content), expected, "{name}");
        }
    }
}
