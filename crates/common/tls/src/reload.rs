//! Reloads changed TLS files at the next handshake, without a restart.

use super::error::TlsSetupError;
use super::material::{LoadedTlsFiles, Part, TlsPaths};
use super::settings::Settings;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tracing::{info, warn};

/// Functions that select the files and build a value from them.
type SelectFn = fn(&Settings) -> TlsPaths<'_>;
type BuildFn<T> = fn(&Settings, &LoadedTlsFiles) -> Result<T, TlsSetupError>;

/// A value built from files, and rebuilt when they change. An unusable [`Part`] keeps its previous
/// contents, and holds up no other.
pub(crate) struct Reloading<T> {
    settings: Settings,
    select: SelectFn,
    build: BuildFn<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// The contents from which `value` was built.
    files: LoadedTlsFiles,
    value: Arc<T>,
    /// The logged error of each part that is unusable.
    errors: BTreeMap<Part, String>,
    /// The contents that last failed to build, by the part that had changed.
    rejected: BTreeMap<Part, LoadedTlsFiles>,
}

impl<T> Reloading<T> {
    pub(crate) fn new(
        settings: Settings,
        select: SelectFn,
        build: BuildFn<T>,
    ) -> Result<Reloading<T>, TlsSetupError> {
        let mut files = LoadedTlsFiles::default();
        for part in Part::ALL {
            files = files.with(LoadedTlsFiles::read(&settings, &select(&settings), part)?);
        }
        let value = Arc::new(build(&settings, &files)?);
        Ok(Reloading {
            settings,
            select,
            build,
            state: Mutex::new(State {
                files,
                value,
                errors: BTreeMap::new(),
                rejected: BTreeMap::new(),
            }),
        })
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Rereads the files, rebuilds the value if they changed, and returns it.
    pub(crate) fn get(&self) -> Arc<T> {
        self.reload(&Part::ALL)
    }

    /// Like [`get`](Self::get), but reads only these parts.
    pub(crate) fn reload(&self, parts: &[Part]) -> Arc<T> {
        for &part in parts {
            let read = LoadedTlsFiles::read(&self.settings, &(self.select)(&self.settings), part);
            let mut state = self.state();
            let read = read.map(|newer| state.files.with(newer));
            // A build is slow, and holds the lock that an event loop takes for metrics and health
            // checks.
            if read.as_ref().is_ok_and(|files| state.rejected.get(&part) == Some(files)) {
                continue;
            }
            state.rejected.remove(&part);
            match read
                .and_then(|files| self.replace(&mut state, part, files))
                .map_err(|error| error.to_string())
            {
                Ok(()) => drop(state.errors.remove(&part)),
                Err(error) if state.errors.get(&part) == Some(&error) => {}
                Err(error) => {
                    warn!(
                        error,
                        part = part.name(),
                        "failed to reload TLS certificates; keeping the previous ones"
                    );
                    state.errors.insert(part, error);
                }
            }
        }
        self.in_use()
    }

    /// Returns the value without reading any file.
    pub(crate) fn in_use(&self) -> Arc<T> {
        self.state().value.clone()
    }

    /// The parts that the last [`get`](Self::get) could not use.
    pub(crate) fn unusable(&self) -> Vec<Part> {
        self.state().errors.keys().copied().collect()
    }

    fn replace(
        &self,
        state: &mut State<T>,
        part: Part,
        files: LoadedTlsFiles,
    ) -> Result<(), TlsSetupError> {
        if files != state.files {
            let value = (self.build)(&self.settings, &files)
                .inspect_err(|_| drop(state.rejected.insert(part, files.clone())))?;
            state.value = Arc::new(value);
            state.files = files;
            let path = state
                .files
                .identity
                .as_ref()
                .map_or(String::new(), |(own, _)| own.path.display().to_string());
            info!(path, part = part.name(), "reloaded TLS certificates");
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().expect("lock is not poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    #[test]
    fn unusable_contents_are_built_once() {
        static BUILDS: AtomicUsize = AtomicUsize::new(0);
        fn build(_: &Settings, files: &LoadedTlsFiles) -> Result<(), TlsSetupError> {
            BUILDS.fetch_add(1, Relaxed);
            let is_empty = files.ca_file.as_ref().unwrap().bytes.is_empty();
            if is_empty { Err(TlsSetupError::Settings("empty".to_owned())) } else { Ok(()) }
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "old").unwrap();
        let settings = Settings { ca_file: Some(file.path().to_owned()), ..Settings::default() };
        let reloading = Reloading::new(settings, TlsPaths::for_server, build).unwrap();
        for (contents, builds, unusable) in [("", 2, 1), ("", 2, 1), ("new", 3, 0)] {
            std::fs::write(file.path(), contents).unwrap();
            reloading.get();
            assert_eq!((BUILDS.load(Relaxed), reloading.unusable().len()), (builds, unusable));
        }
    }
}
