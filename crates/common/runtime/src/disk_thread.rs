//! The disk threads, and the group commit of each server's log: all pending writes go out together, with one sync.

use consensus::Persist;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, JoinHandle};
use storage::{LogSchedule, LogStep};

/// A thread that carries out commands in order. It ends, after what it was told to do, when all senders are gone.
pub struct DiskThread<Command> {
    /// To the thread.
    pub commands: Sender<Command>,
    /// To wait for its end.
    pub handle: JoinHandle<()>,
}

impl<Command: Send + 'static> DiskThread<Command> {
    /// Starts a thread. `failed` is called if it ends before its time, with the error, or with `None` if it panicked: the server would
    /// wait for the disk in vain.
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

/// A log, together with the other work of its thread.
pub trait LogWriter {
    /// A command for the thread.
    type Command;
    /// An error that stops the thread.
    type Fault;

    /// What a command wants written, or the command, if it is another one.
    fn writes(command: Self::Command) -> Result<Vec<Persist>, Self::Command>;
    /// Writes these, syncs once, and says that they are durable.
    fn persist(&mut self, batch: &[Persist]) -> Result<(), Self::Fault>;
    /// Carries out another command.
    fn carry_out(&mut self, command: Self::Command) -> Result<(), Self::Fault>;
    /// Removes a file that nobody needs any more, if there is one. Returns whether there are others.
    fn remove_one(&mut self) -> Result<bool, Self::Fault>;
}

/// Writes a log until all senders of commands are gone.
pub fn write_log<W: LogWriter>(writer: &mut W, commands: &Receiver<W::Command>) -> Result<(), W::Fault> {
    let mut schedule = LogSchedule::default();
    loop {
        if !step(writer, &mut schedule, commands)? {
            let Ok(command) = commands.recv() else { return Ok(()) };
            schedule.begin(command);
        }
    }
}

/// Takes one step. False if there is nothing to do until the next command.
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
        let failed = |error| TOLD.lock().expect("nobody panics while holding it").push(error);
        for end in [Ok(()), Err(7)] {
            let thread = DiskThread::<()>::start("test".to_owned(), failed, move |_| end).expect("a thread");
            thread.handle.join().expect("it ended");
        }
        let thread = DiskThread::<()>::start("test".to_owned(), failed, |_| panic!("as it should")).expect("a thread");
        assert!(thread.handle.join().is_err());
        assert_eq!(*TOLD.lock().expect("nobody panics while holding it"), [Some(7), None]);
    }
}
