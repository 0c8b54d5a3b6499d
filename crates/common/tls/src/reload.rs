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
    make: BuildFn<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    material: LoadedTlsFiles,
    made: Arc<T>,
    /// The last logged reload error, used to suppress duplicates.
    complaint: String,
}

impl<T> Reloading<T> {
    pub(crate) fn new(settings: Settings, read: ReadFilesFn, make: BuildFn<T>) -> Result<Reloading<T>, TlsSetupError> {
        let material = read(&settings)?;
        let made = Arc::new(make(&settings, &material)?);
        let state = Mutex::new(State { material, made, complaint: String::new() });
        Ok(Reloading { settings, read, make, state })
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Rereads the files, rebuilds the value if they changed, and returns it.
    pub(crate) fn get(&self) -> Arc<T> {
        let read = (self.read)(&self.settings);
        let mut state = self.state.lock().expect("lock is not poisoned");
        let made = match read {
            Ok(material) if material == state.material => {
                state.complaint.clear();
                return state.made.clone();
            }
            Ok(material) => (self.make)(&self.settings, &material).map(|made| (material, made)),
            Err(error) => Err(error),
        };
        match made {
            Ok((material, made)) => {
                let path = material.own.as_ref().map_or(String::new(), |(own, _)| own.path.display().to_string());
                info!(path, "reloaded TLS certificates");
                *state = State { material, made: Arc::new(made), complaint: String::new() };
            }
            Err(error) => {
                let complaint = error.to_string();
                if complaint != state.complaint {
                    warn!(error = complaint, "failed to reload TLS certificates; keeping the previous ones");
                    state.complaint = complaint;
                }
            }
        }
        state.made.clone()
    }
}
