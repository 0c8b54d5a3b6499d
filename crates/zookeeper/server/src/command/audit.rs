//! Settings of the audit log.

use super::sources::ConfiguredValues;
use crate::audit::AuditLog;
use crate::{AuditLayout, AuditOutput, AuditSettings, Config, Rotation};
use cli::paths::resolved;
use std::path::Path;
use zookeeper_member::AuditResult;

const FILE: &str = "quorate.audit.file";
const FILE_BYTES_MAX: &str = "quorate.audit.maxFileBytes";
const BACKUPS_MAX: &str = "quorate.audit.maxBackups";

/// The audit settings, or `None` if auditing is off. As with Java's default logback.xml, events go
/// to the server's log.
pub(super) fn settings(
    values: &ConfiguredValues,
    config: Option<&Config>,
    warnings: &mut Vec<String>,
) -> Option<AuditSettings> {
    let mut warn_unused = |keys: &[&'static str], requirement: &str| {
        warnings.extend(
            keys.iter()
                .filter(|key| values.is_set(key))
                .map(|key| format!("{key} has no effect without {requirement}")),
        );
    };
    if !values.is_true("audit.enable") {
        warn_unused(&[FILE, FILE_BYTES_MAX, BACKUPS_MAX], "audit.enable=true");
        return None;
    }

    let server_log = values.text("quorate.log.file");
    let is_separate = values.is_set(FILE)
        && resolved(Path::new(values.text(FILE))) != resolved(Path::new(server_log));
    let output = match if is_separate { values.text(FILE) } else { server_log } {
        "stdout" | "/dev/stdout" => AuditOutput::Stdout,
        "stderr" | "/dev/stderr" | "default" | "systemd/journal" => AuditOutput::Stderr,
        path if is_separate => AuditOutput::RotatedFile(path.into(), rotation(values)),
        path => AuditOutput::SharedFile(path.into()),
    };

    if !matches!(output, AuditOutput::RotatedFile(..)) {
        warn_unused(&[FILE_BYTES_MAX, BACKUPS_MAX], "a separate file in quorate.audit.file");
    }
    if !values.is_set(FILE) && values.file().is_some_and(has_logback_audit_logger) {
        warnings.push(format!(
            "the audit logger in logback.xml has no effect: set {FILE} to separate the audit log \
             from the server's log"
        ));
    }

    let layout = if is_separate {
        AuditLayout::AuditFile
    } else if values.text("quorate.log.format").eq_ignore_ascii_case("json") {
        AuditLayout::Json
    } else {
        AuditLayout::ServerLog {
            myid: config
                .filter(|config| !config.is_standalone())
                .map(|config| config.id.to_string())
                .unwrap_or_default(),
        }
    };

    // Java: `Login.getUserName`. The JVM names an unknown user `?`.
    let principal = config.and_then(|config| {
        Some(config.client_kerberos.as_ref()?.acceptor.0.principal().to_owned())
    });
    let server_user = principal
        .or_else(|| values.system_properties.get("user.name").ok()?)
        .unwrap_or_else(|| "?".to_owned());
    Some(AuditSettings { output, layout, server_user })
}

/// Records that invalid settings prevented the start, if the audit log can be opened.
pub(super) fn record_failed_start(values: &ConfiguredValues) {
    if let Some(Ok(log)) = settings(values, None, &mut Vec::new()).as_ref().map(AuditLog::open) {
        log.record_start(AuditResult::Failure);
    }
}

fn rotation(values: &ConfiguredValues) -> Rotation {
    let limit = |key| usize::try_from(values.number(key)).ok().filter(|&limit| limit > 0);
    Rotation {
        bytes_max: limit(FILE_BYTES_MAX).unwrap_or(usize::MAX),
        backups_max: limit(BACKUPS_MAX),
        ..Rotation::default()
    }
}

/// Whether the logback.xml beside `zoo_cfg` names the audit logger outside a comment.
fn has_logback_audit_logger(zoo_cfg: &Path) -> bool {
    let xml = storage::whole_file::read_to_string(zoo_cfg.with_file_name("logback.xml"))
        .unwrap_or_default();
    xml.split("-->")
        .filter_map(|part| part.split("<!--").next())
        .any(|part| part.contains("org.apache.zookeeper.audit"))
}
