//! Results and checks of `quorate check` that both servers share.

pub mod directories;
pub mod ports;

/// The result of a check: named facts about what a server would do, and warnings.
pub struct ConfigFactsAndWarnings {
    pub facts: Vec<(&'static str, String)>,
    /// What the operator should know; the server says the same in its log.
    pub warnings: Vec<String>,
}

/// Why a server would not start, and with which exit code it would end.
pub struct StartupRefusal {
    pub why: String,
    pub code: u8,
}
