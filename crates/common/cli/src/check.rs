//! The parts of `quorate check` that both servers share.

pub mod directories;
pub mod ports;

/// The result of a check: a summary of the effective configuration, and warnings.
pub struct ConfigFactsAndWarnings {
    pub facts: Vec<(&'static str, String)>,
    /// Warnings for the operator. The server also logs them.
    pub warnings: Vec<String>,
}

/// The reason a server would fail to start, and its exit code.
pub struct StartupRefusal {
    pub why: String,
    pub code: u8,
}
