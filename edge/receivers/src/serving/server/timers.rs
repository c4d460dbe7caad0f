//! The timers of a connection: when to ping it, to drain it and to close it. They do no IO; the
//! caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

use crate::serving::options::Timeouts;

/// The maximum of each timeout, so that adding it to the current time cannot overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 86_400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerAction {
    Ping,
    /// Ask the client to close the connection, because it is idle or too old, and let running calls
    /// finish.
    Drain,
    /// Close the connection, because it did not respond to a ping, or was not drained in time.
    Close,
}

#[derive(Debug)]
pub(crate) struct ConnectionTimers {
    timeouts: Timeouts,
    last_call: Instant,
    max_age_at: Instant,
    ping_at: Instant,
    pong_by: Option<Instant>,
    close_by: Option<Instant>,
}

impl ConnectionTimers {
    /// Starts the timers of a new connection. `age_jitter` (0 to 255) changes the maximum age by up
    /// to 10 % either way.
    pub(crate) fn new(mut timeouts: Timeouts, now: Instant, age_jitter: u8) -> Self {
        let Timeouts { idle, age, leave, ping, pong, .. } = &mut timeouts;
        for timeout in [idle, age, leave, ping, pong] {
            *timeout = (*timeout).min(MAX_TIMEOUT);
        }
        ConnectionTimers {
            timeouts,
            last_call: now,
            max_age_at: now + timeouts.age.mul_f64(0.9 + f64::from(age_jitter) / 1275.0),
            ping_at: now + timeouts.ping,
            pong_by: None,
            close_by: None,
        }
    }

    /// Records that a call began or ended.
    pub(crate) fn on_call(&mut self, now: Instant) {
        self.last_call = now;
    }

    pub(crate) fn on_pong(&mut self) {
        self.pong_by = None;
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.close_by.is_some()
    }

    pub(crate) fn drain(&mut self, now: Instant) {
        self.close_by.get_or_insert(now + self.timeouts.leave);
    }

    /// Closes the connection after `wait`, or earlier if that was already planned.
    pub(crate) fn close_after(&mut self, wait: Duration, now: Instant) {
        let close_by = now + wait;
        self.close_by = Some(self.close_by.map_or(close_by, |before| before.min(close_by)));
    }

    /// Returns what is to be done now. Call it again until it returns `None`.
    pub(crate) fn due_action(&mut self, now: Instant, is_idle: bool) -> Option<TimerAction> {
        let is_over = |end: Option<Instant>| end.is_some_and(|end| end <= now);
        if is_over(self.pong_by) || is_over(self.close_by) {
            return Some(TimerAction::Close);
        }
        let is_unused = is_idle && self.last_call + self.timeouts.idle <= now;
        if !self.is_draining() && (is_unused || self.max_age_at <= now) {
            self.drain(now);
            return Some(TimerAction::Drain);
        }
        if self.pong_by.is_none() && self.ping_at <= now {
            self.ping_at = now + self.timeouts.ping;
            self.pong_by = Some(now + self.timeouts.pong);
            return Some(TimerAction::Ping);
        }
        None
    }

    /// The action that is due on an HTTP/1 connection, which has no pings and whose
    /// [`Stage`](super::stage::Stage) tells when it is idle. Returns [`TimerAction::Drain`] or
    /// [`TimerAction::Close`].
    pub(crate) fn due_http1_action(&mut self, now: Instant) -> Option<TimerAction> {
        match self.close_by {
            Some(end) if end <= now => Some(TimerAction::Close),
            None if self.max_age_at <= now => {
                self.drain(now);
                Some(TimerAction::Drain)
            }
            _ => None,
        }
    }

    pub(crate) fn http1_deadline(&self) -> Instant {
        self.close_by.unwrap_or(self.max_age_at)
    }

    /// When to call [`ConnectionTimers::due_action`] again at the latest. A new call can only delay
    /// the deadline, so it need not be computed again for each call.
    pub(crate) fn next_deadline(&self, now: Instant) -> Instant {
        let pong_or_ping = self.pong_by.unwrap_or(self.ping_at);
        let end = self.close_by.unwrap_or_else(|| {
            let idle_at = self.last_call + self.timeouts.idle;
            // A call may be running for long. Check again after another idle timeout.
            let idle_at = if idle_at <= now { now + self.timeouts.idle } else { idle_at };
            self.max_age_at.min(idle_at)
        });
        pong_or_ping.min(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    /// The default timeouts: a ping every 60 s with 20 s to respond, idle after 300 s, maximum age
    /// 1800 s, 30 s to drain.
    fn timers(age_jitter: u8) -> (ConnectionTimers, Instant) {
        let now = Instant::now();
        (ConnectionTimers::new(Timeouts::default(), now, age_jitter), now)
    }

    #[test]
    fn a_connection_that_responds_to_pings_stays_open_until_it_is_idle() {
        let (mut timers, start) = timers(0);
        for minute in 1..5 {
            let now = timers.next_deadline(start);
            assert_eq!(now, start + minute * 60 * S);
            assert_eq!(timers.due_action(now, true), Some(TimerAction::Ping));
            assert_eq!(timers.due_action(now, true), None);
            timers.on_pong();
        }
        assert_eq!(timers.due_action(start + 300 * S, true), Some(TimerAction::Drain));
        timers.on_pong();
        assert_eq!(timers.due_action(start + 330 * S, true), Some(TimerAction::Close));
    }

    #[test]
    fn a_connection_that_does_not_respond_to_a_ping_is_closed() {
        let (mut timers, start) = timers(0);
        assert_eq!(timers.due_action(start + 60 * S, false), Some(TimerAction::Ping));
        assert_eq!(timers.next_deadline(start + 60 * S), start + 80 * S);
        assert_eq!(timers.due_action(start + 79 * S, false), None);
        assert_eq!(timers.due_action(start + 80 * S, false), Some(TimerAction::Close));
    }

    #[test]
    fn a_busy_connection_is_drained_at_its_maximum_age_with_jitter() {
        for (age_jitter, old_s) in [(0, 1620), (255, 1980)] {
            let (mut timers, start) = timers(age_jitter);
            timers.ping_at = start + 9999 * S;
            assert_eq!(timers.due_action(start + 1000 * S, false), None);
            assert!(timers.next_deadline(start + 1000 * S) > start + 1000 * S);
            assert_eq!(timers.due_action(start + (old_s - 1) * S, false), None);
            assert_eq!(timers.due_action(start + (old_s + 1) * S, false), Some(TimerAction::Drain));
            assert!(timers.is_draining());
            assert_eq!(timers.due_action(start + (old_s + 2) * S, false), None);
        }
    }

    #[test]
    fn a_call_restarts_the_idle_timeout() {
        let (mut timers, start) = timers(0);
        timers.ping_at = start + 9999 * S;
        timers.on_call(start + 100 * S);
        assert_eq!(timers.due_action(start + 399 * S, true), None);
        assert_eq!(timers.due_action(start + 400 * S, true), Some(TimerAction::Drain));
    }
}
