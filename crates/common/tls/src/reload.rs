//! Reloads changed TLS files at the next handshake, without a restart.

use super::error::TlsSetupError;
use super::material::LoadedTlsFiles;
use super::settings::Settings;
use std::sync::{Arc, Mutex};
use tracing::{info, warn};

/// Functions that read the files and build a value from them.
type ReadFilesFn = fn(&Settings) -> Result<LoadedTlsFiles, TlsSetupError>;
type BuildFn<T> = fn(&Settings, &LoadedTlsFiles) -> Result<T, TlsSetupError>;

/// A value built from files, and rebuilt when they change. Invalid files do not replace the current value.
pub(crate) struct Reloading<T> {
    settings: Settings,
    read: ReadFilesFn,
    build: BuildFn<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    files: LoadedTlsFiles,
    value: Arc<T>,
    /// The last logged reload error, used to suppress duplicates.
    last_error: String,
}

impl<T> Reloading<T> {
    pub(crate) fn new(settings: Settings, read: ReadFilesFn, build: BuildFn<T>) -> Result<Reloading<T>, TlsSetupError> {
        let files = read(&settings)?;
        let value = Arc::new(build(&settings, &files)?);
        let state = Mutex::new(State { files, value, last_error: String::new() });
        Ok(Reloading { settings, read, build, state })
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Rereads the files, rebuilds the value if they changed, and returns it.
    pub(crate) fn get(&self) -> Arc<T> {
        let read = (self.read)(&self.settings);
        let mut state = self.state.lock().expect("lock is not poisoned");
        let value = match read {
            Ok(files) if files == state.files => {
                state.last_error.clear();
                return state.value.clone();
            }
            Ok(files) => (self.build)(&self.settings, &files).map(|value| (files, value)),
            Err(error) => Err(error),
        };
        match value {
            Ok((files, value)) => {
                let path = files.identity.as_ref().map_or(String::new(), |(own, _)| own.path.display().to_string());
                info!(path, "reloaded TLS certificates");
                *state = State { files, value: Arc::new(value), last_error: String::new() };
            }
            Err(error) => {
                let message = error.to_string();
                if message != state.last_error {
                    warn!(error = message, "failed to reload TLS certificates; keeping the previous ones");
                    state.last_error = message;
                }
            }
        }
        state.value.clone()
    }
}
