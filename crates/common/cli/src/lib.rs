//! Code shared by all commands: terminal output, logging, signals, listening sockets, exit codes
//! and child processes.
//!
//! Import it with `#[macro_use]`, so that its print macros replace the standard ones.

#![forbid(unsafe_code)]

/// Like `std::print!`, but does not panic on a closed pipe, as in `etcd --help | head`.
#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::text::print(format_args!($($text)*)) };
}

/// Like `std::println!`, but does not panic on a closed pipe.
#[macro_export]
macro_rules! println {
    ($($text:tt)*) => { $crate::text::print(format_args!("{}\n", format_args!($($text)*))) };
}

/// Like `std::eprintln!`, but escapes control characters: errors quote text from servers and other
/// clients.
#[macro_export]
macro_rules! eprintln {
    () => { eprintln!("") };
    ($($text:tt)*) => { $crate::text::print_error(format_args!($($text)*)) };
}

pub mod check;
pub mod dev_endpoints;
pub mod dump;
pub mod exit_code;
pub mod logging;
pub mod nearest;
pub mod password;
pub mod paths;
pub mod processes;
pub mod progress;
pub mod scratch;
pub mod signals;
pub mod socket;
pub mod source;
pub mod table;
pub mod text;
pub mod units;
pub mod version;

#[cfg(test)]
#[allow(unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../tests/support/skip.rs"]
mod skip;
