//! Logging in etcd's or ZooKeeper's format, for compatibility with existing log tooling.
//!
//! ```text
//!   json     {"level":"info","ts":"2026-11-21T21:13:06.875058Z","caller":"etcd-server/server.rs:12","msg":"…","name":"m1"}
//!   console  2026-11-21T21:13:06.875058Z   info   etcd-server/server.rs:12   …   {"name":"m1"}
//! ```
//!
//! In ZooKeeper mode, the server uses ZooKeeper's default format, in local time:
//!
//! ```text
//!   zookeeper  2026-11-21 22:13:06,875 [myid:1] - INFO  [main:server@12] - … name=m1
//! ```
//!
//! A regular file is written directly, so that a killed process loses no line. A pipe, socket or
//! terminal is written through a queue, because its reader may stall. Call [`flush`] before `exit`
//! or `exec`.

use anyhow::{Context as _, Result};
use jiff::Zoned;
use logfile::{AuditRecord, AuditWriter};
use rustix::fs::{FileType, fstat};
use serde_json::{Map, Value};
use std::fmt::{self, Write as _};
use std::io::Write;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use storage::{escape_controls, needs_escape};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;

/// The target of an error event that is logged with etcd's level `fatal`.
pub const FATAL: &str = "fatal";
/// The target of an event that reports an administrative action. No log level hides it.
pub const ADMINISTRATIVE: &str = "administrative";

/// The outputs of the global logger.
static OUTPUTS: OnceLock<Outputs> = OnceLock::new();

/// Logging settings.
pub struct Settings {
    /// debug, info, warn or error.
    pub level: String,
    pub format: LogFormat,
    /// File paths, `stdout` or `stderr`.
    pub outputs: Vec<String>,
}

impl Settings {
    /// Whether any output is a file.
    pub fn writes_files(&self) -> bool {
        self.outputs.iter().any(|output| {
            !["default", "stderr", "stdout", "systemd/journal"].contains(&output.as_str())
        })
    }
}

/// The format of a log line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogFormat {
    /// etcd's default format.
    Json,
    /// etcd's `--log-format=console`.
    Console,
    /// ZooKeeper's format. `myid` is empty in standalone mode.
    Zookeeper { myid: String },
}

/// Installs the global logger.
pub fn start(settings: &Settings) -> Result<()> {
    start_with(settings, &append)
}

/// A log file.
pub type LogFile = Box<dyn Write + Send>;

/// Like [`start`], but opens each file with `open`.
pub fn start_with(
    settings: &Settings,
    open: &dyn Fn(&str) -> std::io::Result<LogFile>,
) -> Result<()> {
    let level = match settings.level.as_str() {
        "debug" => LevelFilter::DEBUG,
        "info" => LevelFilter::INFO,
        "warn" | "warning" => LevelFilter::WARN,
        _ => LevelFilter::ERROR,
    };
    let outputs = settings
        .outputs
        .iter()
        .map(|output| Output::open(output, open))
        .collect::<Result<Vec<_>, _>>()?;
    let outputs = Outputs(outputs.into());
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(level.max(LevelFilter::INFO))
        .with_writer(outputs.clone())
        .event_format(LineFormatter(settings.format.clone()))
        .finish()
        .with(Targets::new().with_default(level).with_target(ADMINISTRATIVE, LevelFilter::INFO));
    tracing::subscriber::set_global_default(subscriber)?;

    OUTPUTS.get_or_init(|| outputs);
    let report_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        flush();
        report_panic(panic);
    }));
    Ok(())
}

/// Waits until the queued lines are written, for up to five seconds per output.
pub fn flush() {
    for output in OUTPUTS.get().into_iter().flat_map(|outputs| outputs.0.iter()) {
        if let Output::Queued(queue) = output {
            queue.flush();
        }
    }
}

/// Calls [`flush`] when it is dropped.
pub struct FlushGuard;

impl Drop for FlushGuard {
    fn drop(&mut self) {
        flush();
    }
}

fn append(path: &str) -> std::io::Result<LogFile> {
    Ok(Box::new(logfile::FollowedFile::open(path.as_ref())?))
}

enum Output {
    Direct(Mutex<LogFile>),
    Queued(AuditWriter<QueuedLine>),
}

impl Output {
    fn open(name: &str, open: &dyn Fn(&str) -> std::io::Result<LogFile>) -> Result<Output> {
        let output = match name {
            "stdout" => Output::from_stream(std::io::stdout()),
            // Under systemd, etcd's default is the journal, which is where standard error goes.
            "default" | "stderr" | "systemd/journal" => Output::from_stream(std::io::stderr()),
            path => open(path).and_then(|file| Output::new(file, Path::new(path).is_file())),
        };
        output.with_context(|| format!("cannot open log file {name:?}"))
    }

    fn from_stream(stream: impl AsFd + Write + Send + 'static) -> std::io::Result<Output> {
        let is_regular = fstat(stream.as_fd())
            .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile);
        Output::new(Box::new(stream), is_regular)
    }

    fn new(file: LogFile, is_regular: bool) -> std::io::Result<Output> {
        if is_regular {
            Ok(Output::Direct(Mutex::new(file)))
        } else {
            AuditWriter::start_with(file, None).map(Output::Queued)
        }
    }
}

struct QueuedLine(String);

impl AuditRecord for QueuedLine {
    const LOG_NAME: &'static str = "log";
    const QUEUE_BYTES_MAX: usize = 8 << 20;
    // One write per line: other processes may share the pipe, and only a write of up to `PIPE_BUF`
    // bytes is atomic.
    const BATCH_BYTES: usize = 1;

    fn text_bytes(&self) -> usize {
        self.0.len()
    }

    fn format(&self, line: &mut String) {
        line.push_str(self.0.trim_end_matches('\n'));
    }
}

/// Writes each line to every output.
#[derive(Clone)]
struct Outputs(Arc<[Output]>);

impl<'a> MakeWriter<'a> for Outputs {
    type Writer = OutputsWriter<'a>;

    fn make_writer(&'a self) -> OutputsWriter<'a> {
        OutputsWriter(self)
    }
}

struct OutputsWriter<'a>(&'a Outputs);

impl Write for OutputsWriter<'_> {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        for output in self.0.0.iter() {
            match output {
                Output::Direct(file) => {
                    // A failed log write must not stop the member.
                    let _ = file.lock().unwrap_or_else(PoisonError::into_inner).write_all(line);
                }
                Output::Queued(queue) => {
                    queue.record(QueuedLine(String::from_utf8_lossy(line).into_owned()))
                }
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

struct LineFormatter(LogFormat);

impl<S, N> FormatEvent<S, N> for LineFormatter
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.write_line(&mut line, event)?;
        // Any part may contain client text. The remaining tabs separate the console format's
        // columns.
        writeln!(writer, "{}", escape_controls(&line, &['\t']))
    }
}

impl LineFormatter {
    fn write_line(&self, writer: &mut String, event: &Event<'_>) -> fmt::Result {
        let metadata = event.metadata();
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let LogFormat::Zookeeper { myid } = &self.0 {
            return write_zookeeper_line(writer, myid, metadata, &fields);
        }
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let level = level(metadata);
        let caller = caller(metadata);
        if self.0 == LogFormat::Console {
            write!(writer, "{time}\t{level}\t{caller}\t{}", escape_controls(&fields.message, &[]))?;
            if !fields.extra.is_empty() {
                write!(writer, "\t{}", Value::Object(fields.extra))?;
            }
            return Ok(());
        }
        let text = |text: String| Value::String(text);
        write!(
            writer,
            r#"{{"level":"{level}","ts":{},"caller":{},"msg":{}"#,
            text(time),
            text(caller),
            text(fields.message)
        )?;
        for (name, value) in fields.extra {
            write!(writer, ",{}:{value}", text(name))?;
        }
        write!(writer, "}}")
    }
}

/// The pattern of ZooKeeper's logback.xml: `%d{ISO8601} [myid:%X{myid}] - %-5p [%t:%C{1}@%L] -
/// %m%n`.
fn write_zookeeper_line(
    writer: &mut String,
    myid: &str,
    metadata: &Metadata<'_>,
    fields: &Fields,
) -> fmt::Result {
    let time = Zoned::now().strftime("%Y-%m-%d %H:%M:%S,%3f").to_string();
    let thread = std::thread::current();
    let file = metadata
        .file()
        .and_then(|file| file.rsplit('/').next())
        .unwrap_or_default()
        .trim_end_matches(".rs");
    let level = metadata.level();
    let line = metadata.line().unwrap_or(0);
    write!(
        writer,
        "{time} [myid:{myid}] - {level:<5} [{}:{file}@{line}] - ",
        thread.name().unwrap_or("main")
    )?;
    write!(writer, "{}", escape_controls(&fields.message, &[]))?;
    for (name, value) in &fields.extra {
        match value {
            Value::String(text)
                if !text.contains(|c: char| c == '"' || c.is_whitespace() || needs_escape(c)) =>
            {
                write!(writer, " {name}={text}")?
            }
            value => write!(writer, " {name}={value}")?,
        }
    }
    Ok(())
}

fn level(metadata: &Metadata<'_>) -> &'static str {
    match *metadata.level() {
        Level::ERROR if metadata.target() == FATAL => "fatal",
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        _ => "debug",
    }
}

/// Formats `dir/file:line`, like zap's short caller. Skips the uninformative `src` directory.
fn caller(metadata: &Metadata<'_>) -> String {
    let file = metadata.file().unwrap_or("").replace("/src/", "/");
    let start = file.rmatch_indices('/').nth(1).map_or(0, |(slash, _)| slash + 1);
    format!("{}:{}", &file[start..], metadata.line().unwrap_or(0))
}

#[derive(Default)]
struct Fields {
    message: String,
    extra: Map<String, Value>,
}

impl Fields {
    fn put(&mut self, field: &Field, value: Value) {
        // etcd's keys use hyphens (`member-id`), which Rust identifiers cannot contain.
        self.extra.insert(field.name().replace('_', "-"), value);
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => value.clone_into(&mut self.message),
            _ => self.put(field, value.into()),
        }
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            _ => self.put(field, format!("{value:?}").into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};
    use std::time::Duration;

    /// Logs a sample event to a file and returns the line.
    fn line(format: LogFormat) -> String {
        capture(format, || {
            tracing::info!(
                member_id = "8e9e05c52164694d",
                term = 2,
                "ready to serve \"client\" requests"
            )
        })
    }

    fn capture(format: LogFormat, log: impl FnOnce()) -> String {
        let dir = tempfile::tempdir().expect("create temp dir");
        let path = dir.path().join("log");
        let output =
            Output::open(path.to_str().expect("path is UTF-8"), &append).expect("open log file");
        let subscriber = tracing_subscriber::fmt()
            .with_writer(Outputs(vec![output].into()))
            .event_format(LineFormatter(format))
            .finish();
        tracing::subscriber::with_default(subscriber, log);
        std::fs::read_to_string(&path).expect("read log file")
    }

    #[test]
    fn unread_pipe_does_not_block_the_logger() {
        let (reader, writer) = std::io::pipe().unwrap();
        let outputs = Outputs(vec![Output::from_stream(writer).unwrap()].into());
        let (sender, logged) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for number in 0..2_000 {
                let line = format!("{number:01000}\n");
                outputs.make_writer().write_all(line.as_bytes()).unwrap();
            }
            sender.send(()).unwrap();
        });
        logged.recv_timeout(Duration::from_secs(60)).expect("logging finishes without a reader");
        assert!(
            BufReader::new(reader)
                .lines()
                .map(|line| line.unwrap().parse::<u32>().unwrap())
                .eq(0..2_000)
        );
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn each_queued_line_is_a_separate_write() {
        use std::os::fd::OwnedFd;
        use std::os::unix::net::UnixDatagram;

        // A datagram socket preserves the boundaries of writes.
        let (reader, writer) = UnixDatagram::pair().unwrap();
        let outputs = Outputs(
            vec![Output::from_stream(std::fs::File::from(OwnedFd::from(writer))).unwrap()].into(),
        );
        (0..1_000).for_each(|_| outputs.make_writer().write_all(b"line\n").unwrap());
        for _ in 0..1_000 {
            assert_eq!(reader.recv(&mut [0; 64]).unwrap(), 5);
        }
    }

    /// Runs itself as a child process, whose log is read only after the last line is queued.
    #[test]
    fn queued_lines_survive_an_exit_or_a_panic() {
        const ENDING: &str = "QUORATE_TEST_LOG_ENDING";
        if let Ok(ending) = std::env::var(ENDING) {
            start(&Settings {
                level: "info".to_owned(),
                format: LogFormat::Json,
                outputs: vec!["stderr".to_owned()],
            })
            .unwrap();
            (0..1_000).for_each(|number| tracing::info!("numbered {number:01000}"));
            crate::text::write_stdout(b"all queued\n").unwrap();
            assert_ne!(ending, "panic");
            drop(FlushGuard);
            std::process::exit(0);
        }

        for ending in ["exit", "panic"] {
            let mut command = Command::new(std::env::current_exe().unwrap());
            command.arg("queued_lines_survive_an_exit_or_a_panic").env(ENDING, ending);
            let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
            let mut stdout = BufReader::new(child.stdout.take().unwrap()).lines();
            let is_queued = stdout.any(|line| line.unwrap().ends_with("all queued"));
            let output = child.wait_with_output().unwrap();
            assert!(is_queued);
            assert_eq!(
                String::from_utf8_lossy(&output.stderr).matches("numbered").count(),
                1_000,
                "{ending}"
            );
        }
    }

    #[test]
    fn json_line_has_etcd_keys_in_order() {
        let line = line(LogFormat::Json);
        let parsed: Value = serde_json::from_str(&line).expect("valid JSON");
        assert_eq!(parsed["msg"], "ready to serve \"client\" requests");
        assert_eq!(
            (&parsed["level"], &parsed["member-id"], &parsed["term"]),
            (&"info".into(), &"8e9e05c52164694d".into(), &2.into())
        );
        assert!(line.starts_with(r#"{"level":"info","ts":""#), "{line}");
        assert!(
            parsed["caller"].as_str().is_some_and(|caller| caller.starts_with("cli/logging.rs:")),
            "{line}"
        );
        assert!(
            parsed["ts"].as_str().is_some_and(|time| time.len() == 27 && time.ends_with('Z')),
            "{line}"
        );
    }

    #[test]
    fn console_line_is_tab_separated() {
        let line = line(LogFormat::Console);
        let parts: Vec<&str> = line.trim_end().split('\t').collect();
        assert_eq!(
            (parts[1], parts[3], parts[4]),
            (
                "info",
                "ready to serve \"client\" requests",
                r#"{"member-id":"8e9e05c52164694d","term":2}"#
            )
        );
    }

    #[test]
    fn zookeeper_line_matches_logback_pattern() {
        let line = line(LogFormat::Zookeeper { myid: "2".to_owned() });
        let (time, rest) = line.split_at(23);
        assert!(jiff::civil::DateTime::strptime("%Y-%m-%d %H:%M:%S,%f", time).is_ok(), "{line}");
        let (head, message) = rest.split_once("] - ").expect("line has a myid field");
        assert_eq!(head, " [myid:2");
        let (location, message) = message.split_once("] - ").expect("line has a source location");
        assert!(location.starts_with("INFO  [") && location.contains(":logging@"), "{line}");
        assert_eq!(
            message,
            "ready to serve \"client\" requests member-id=8e9e05c52164694d term=2\n"
        );
    }

    #[test]
    fn client_text_cannot_add_lines_columns_or_terminal_commands() {
        let text = "é\r\n\t\0\x1b[2J\x7f\u{85}\u{9b}\u{2028}\u{202e}";
        let escaped = r"é\r\n\t\u0000\u001b[2J\u007f\u0085\u009b\u2028\u202e";
        for format in
            [LogFormat::Json, LogFormat::Console, LogFormat::Zookeeper { myid: String::new() }]
        {
            let line =
                capture(format.clone(), || tracing::info!(user = text, path = %text, "{text}"));
            assert_eq!(line.matches(escaped).count(), 3, "{line:?}");
            if format == LogFormat::Json {
                assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["user"], text);
            }
        }
    }
}
