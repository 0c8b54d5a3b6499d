//! Disk threads, and group commit for the log: all pending writes are batched under one fsync.

use consensus::Persist;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, JoinHandle};
use storage::{LogSchedule, LogStep};

/// A thread that executes commands in order. Once all senders are dropped, it drains its queue and exits.
pub struct DiskThread<Command> {
    /// The thread's command queue.
    pub commands: Sender<Command>,
    /// The thread's join handle.
    pub handle: JoinHandle<()>,
}

impl<Command: Send + 'static> DiskThread<Command> {
    /// Spawns the thread. Calls `on_failure` with the error if `work` fails, or with `None` if it panics, so that the server does
    /// not wait for the disk forever.
    pub fn start<E>(
        name: String,
        failed: impl Fn(Option<E>) + Send + 'static,
        work: impl FnOnce(&Receiver<Command>) -> Result<(), E> + Send + 'static,
    ) -> io::Result<DiskThread<Command>> {
        let (commands, received) = channel();
        let handle = Builder::new().name(name).spawn(move || {
            let guard = PanicGuard(|| failed(None));
            if let Err(error) = work(&received) {
                failed(Some(error));
            }
            drop(guard);
        })?;
        Ok(DiskThread { commands, handle })
    }
}

struct PanicGuard<F: Fn()>(F);

impl<F: Fn()> Drop for PanicGuard<F> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.0)();
        }
    }
}

/// The operations of a log's disk thread.
pub trait LogWriter {
    /// A command for the thread.
    type Command;
    /// An error that stops the thread.
    type Fault;

    /// Extracts the records from a write command. Returns any other command as `Err`.
    fn writes(command: Self::Command) -> Result<Vec<Persist>, Self::Command>;
    /// Writes the batch, syncs once, and reports it as durable.
    fn persist(&mut self, batch: &[Persist]) -> Result<(), Self::Fault>;
    /// Executes a command other than a write.
    fn carry_out(&mut self, command: Self::Command) -> Result<(), Self::Fault>;
    /// Removes one obsolete file, if any. Returns whether more remain.
    fn remove_one(&mut self) -> Result<bool, Self::Fault>;
}

/// Runs the log writer until all command senders are dropped.
pub fn write_log<W: LogWriter>(writer: &mut W, commands: &Receiver<W::Command>) -> Result<(), W::Fault> {
    let mut schedule = LogSchedule::default();
    loop {
        if !step(writer, &mut schedule, commands)? {
            let Ok(command) = commands.recv() else { return Ok(()) };
            schedule.begin(command);
        }
    }
}

/// Runs one step. Returns false if the writer is idle until the next command.
pub fn step<W: LogWriter>(
    writer: &mut W,
    schedule: &mut LogSchedule<W::Command>,
    commands: &Receiver<W::Command>,
) -> Result<bool, W::Fault> {
    match schedule.next(|| commands.try_recv().ok(), W::writes) {
        LogStep::Write(batch) => writer.persist(&batch)?,
        LogStep::CarryOut(command) => writer.carry_out(command)?,
        LogStep::Remove => schedule.removed(writer.remove_one()?),
        LogStep::Wait => return Ok(false),
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn an_error_and_a_panic_are_told_and_an_end_is_not() {
        static TOLD: Mutex<Vec<Option<u32>>> = Mutex::new(Vec::new());
        let failed = |error| TOLD.lock().expect("lock is not poisoned").push(error);
        for end in [Ok(()), Err(7)] {
            let thread = DiskThread::<()>::start("test".to_owned(), failed, move |_| end).expect("spawn thread");
            thread.handle.join().expect("join thread");
        }
        let thread = DiskThread::<()>::start("test".to_owned(), failed, |_| panic!("intentional panic")).expect("spawn thread");
        assert!(thread.handle.join().is_err());
        assert_eq!(*TOLD.lock().expect("lock is not poisoned"), [Some(7), None]);
    }
}
