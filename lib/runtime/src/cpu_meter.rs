//! The CPU time that threads spend on one piece of work, such as the requests of a tenant.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use crate::Counter;

#[derive(Debug, Default)]
pub struct CpuMeter {
    nanoseconds: Counter,
}

impl CpuMeter {
    /// Adds the CPU time that this thread spends on `work`.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = thread_cpu_time();
        let result = work();
        self.add(thread_cpu_time().saturating_sub(before));
        result
    }

    /// Adds the CPU time of each poll of `work`.
    pub async fn measure_polls<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|context| self.measure(|| work.as_mut().poll(context))).await
    }

    pub fn add(&self, time: Duration) {
        self.nanoseconds.add(time.as_nanos() as u64);
    }

    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.nanoseconds.get())
    }
}

/// The CPU time that this thread has used. It is zero in the simulator, where computing takes no
/// time.
fn thread_cpu_time() -> Duration {
    if cfg!(madsim) { Duration::ZERO } else { tributary_platform::thread_cpu_time() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computing_counts_and_waiting_does_not() {
        let time = Duration::from_millis(20);
        let meter = CpuMeter::default();
        meter.measure(|| std::thread::sleep(time));
        assert!(meter.total() < time / 2, "{:?}", meter.total());
        meter.measure(|| {
            let end = thread_cpu_time() + time;
            while thread_cpu_time() < end {}
        });
        assert!(meter.total() >= time);
    }
}
