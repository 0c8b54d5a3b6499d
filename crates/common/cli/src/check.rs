//! The parts of `quorate check` that both servers share.

pub mod directories;
pub mod ports;

/// The result of a check: a summary of the effective configuration, and warnings.
pub struct CheckReport {
    pub facts: Vec<(&'static str, String)>,
    /// Warnings for the operator. The server also logs them.
    pub warnings: Vec<String>,
}

/// The reason a server would fail to start, and its exit code.
pub struct StartupFailure {
    pub reason: String,
    pub code: u8,
}
