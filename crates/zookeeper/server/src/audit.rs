//! The audit log in Java's format (`ZKAuditProvider`, `AuditEvent`). [`zookeeper_member`] decides
//! which events it contains.

use crate::error::StartError;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use logfile::{AuditCounts, AuditOutput, AuditRecord, AuditWriter};
use std::sync::Arc;
use storage::escape_controls;
use znodes::{Acl, CreateMode, Permissions};
use zookeeper_member::{AuditEvent, AuditResult};

/// Settings of the audit log.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    /// `quorate.audit.file`, or else the server's log.
    pub output: AuditOutput,
    /// The text around each event.
    pub layout: AuditLayout,
    /// The user that the server's own operations are attributed to.
    pub server_user: String,
}

/// The layout of an audit line.
#[derive(Clone, Debug)]
pub enum AuditLayout {
    /// The pattern of the audit appender in ZooKeeper's logback.xml.
    AuditFile,
    /// The pattern of the server's log. `myid` is empty in standalone mode.
    ServerLog { myid: String },
    /// The server's log with `quorate.log.format=json`.
    Json,
}

/// An open audit log. Dropping it flushes the queued events.
pub(crate) struct AuditLog {
    writer: AuditWriter<AuditLine>,
    settings: Arc<AuditSettings>,
}

impl AuditLog {
    pub(crate) fn open(settings: &AuditSettings) -> Result<AuditLog, StartError> {
        let writer = AuditWriter::start(&settings.output).map_err(|source| {
            StartError::AuditLog { output: settings.output.to_string(), source }
        })?;
        Ok(AuditLog { writer, settings: Arc::new(settings.clone()) })
    }

    pub(crate) fn record_start(&self, result: AuditResult) {
        self.record([AuditEvent::new("serverStart", result)]);
    }

    pub(crate) fn record_stop(&self) {
        self.record([AuditEvent::new("serverStop", AuditResult::Invoked)]);
    }

    pub(crate) fn record(&self, events: impl IntoIterator<Item = AuditEvent>) {
        for event in events {
            self.writer.record(AuditLine {
                time: Timestamp::now(),
                event,
                settings: self.settings.clone(),
            });
        }
    }

    pub(crate) fn counts(&self) -> AuditCounts {
        self.writer.counts()
    }
}

struct AuditLine {
    time: Timestamp,
    event: AuditEvent,
    settings: Arc<AuditSettings>,
}

impl AuditRecord for AuditLine {
    fn text_bytes(&self) -> usize {
        let AuditEvent { client, path, acl, .. } = &self.event;
        let acl_bytes: usize = acl
            .iter()
            .flatten()
            .map(|entry| size_of::<Acl>() + entry.id.scheme.len() + entry.id.id.len())
            .sum();
        acl_bytes
            + path.as_deref().map_or(0, str::len)
            + client.as_ref().map_or(0, |client| client.users.len() + client.ip.len())
    }

    fn format(&self, line: &mut String) {
        let level = if self.event.result == AuditResult::Failure { "ERROR" } else { "INFO" };
        let time = self.time.to_zoned(TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S,%3f");
        let message = self.message();
        *line += &match &self.settings.layout {
            AuditLayout::AuditFile => format!("{time} {level} o.a.z.a.Slf4jAuditLogger: {message}"),
            AuditLayout::ServerLog { myid } => {
                format!(
                    "{time} [myid:{myid}] - {level:<5} [audit:o.a.z.a.Slf4jAuditLogger@{}] - \
                     {message}",
                    line!()
                )
            }
            AuditLayout::Json => {
                let level = level.to_lowercase();
                let message = serde_json::Value::from(message);
                format!(
                    r#"{{"level":"{level}","ts":"{:.6}","logger":"audit","msg":{message}}}"#,
                    self.time
                )
            }
        };
    }
}

impl AuditLine {
    /// The tab-separated fields. Tabs and line breaks in values are escaped, so a client can forge
    /// neither a field nor a line.
    fn message(&self) -> String {
        let AuditEvent { session, client, operation, path, mode, acl, target, result } =
            &self.event;
        let session = session.map(|session| format!("0x{session:x}"));
        let acl = acl.as_deref().map(acl_text);
        let result = match result {
            AuditResult::Success => "success",
            AuditResult::Failure => "failure",
            AuditResult::Invoked => "invoked",
        };
        let fields = [
            ("session", session.as_deref()),
            (
                "user",
                Some(
                    client
                        .as_ref()
                        .map_or(&self.settings.server_user, |client| &client.users)
                        .as_str(),
                ),
            ),
            ("ip", client.as_ref().map(|client| client.ip.as_str())),
            ("operation", Some(*operation)),
            ("znode", path.as_deref()),
            ("znode_type", mode.map(mode_name)),
            ("acl", acl.as_deref()),
            ("target", target.as_deref()),
            ("result", Some(result)),
        ];
        let fields = fields
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", escape_controls(value?, &[]))));
        fields.collect::<Vec<_>>().join("\t")
    }
}

fn mode_name(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent { sequential: false } => "persistent",
        CreateMode::Persistent { sequential: true } => "persistent_sequential",
        CreateMode::Ephemeral { sequential: false } => "ephemeral",
        CreateMode::Ephemeral { sequential: true } => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::Ttl { sequential: false, .. } => "persistent_with_ttl",
        CreateMode::Ttl { sequential: true, .. } => "persistent_sequential_with_ttl",
    }
}

/// Java puts no separator between the entries (`ZKUtil.aclToString`).
fn acl_text(acl: &[Acl]) -> String {
    let order = [
        Permissions::CREATE,
        Permissions::DELETE,
        Permissions::READ,
        Permissions::WRITE,
        Permissions::ADMIN,
    ];
    let mut text = String::new();
    for Acl { permissions, id } in acl {
        text.extend([id.scheme.as_str(), ":", id.id.as_str(), ":"]);
        text.extend(
            "cdrwa".chars().zip(order).filter_map(|(letter, permission)| {
                permissions.any_of(permission).then_some(letter)
            }),
        );
    }
    text
}
