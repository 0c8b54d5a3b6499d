//! A periodic timer that one thread waits for, and that others start and stop.

pub(super) use platform::Alarm;

/// The kernel keeps the timer, so starting and stopping it wakes no thread.
#[cfg(target_os = "linux")]
mod platform {
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create,
        timerfd_settime,
    };
    use std::io;
    use std::os::fd::OwnedFd;
    use std::time::Duration;

    pub(crate) struct Alarm(OwnedFd);

    impl Alarm {
        pub(crate) fn new() -> io::Result<Alarm> {
            Ok(Alarm(timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?))
        }

        /// Rings every `period` from now on. Zero stops the alarm.
        pub(crate) fn set(&self, period: Duration) {
            let period = period.try_into().expect("the period is short");
            let timer = Itimerspec { it_interval: period, it_value: period };
            timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &timer)
                .expect("the timer and its period are valid");
        }

        /// Waits until the alarm rings. May return early.
        pub(crate) fn wait(&self) {
            let _ = rustix::io::read(&self.0, &mut [0; 8]);
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod platform {
    use std::io;
    use std::sync::{Condvar, Mutex};
    use std::time::Duration;

    #[derive(Default)]
    pub(crate) struct Alarm {
        period: Mutex<Duration>,
        changed: Condvar,
    }

    impl Alarm {
        pub(crate) fn new() -> io::Result<Alarm> {
            Ok(Alarm::default())
        }

        pub(crate) fn set(&self, period: Duration) {
            *self.period.lock().expect("no holder panics") = period;
            self.changed.notify_one();
        }

        pub(crate) fn wait(&self) {
            let period = self.period.lock().expect("no holder panics");
            let period = self.changed.wait_while(period, |period| period.is_zero());
            let period = *period.expect("no holder panics");
            std::thread::sleep(period);
        }
    }
}
