//! The signal that asks components to stop.

use tokio::sync::watch;

/// Tells a component when to stop. The stop is requested when the sender sends `true` or is
/// dropped.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    pub fn channel() -> (watch::Sender<bool>, Shutdown) {
        let (sender, receiver) = watch::channel(false);
        (sender, Shutdown(receiver))
    }

    /// Creates another receiver of the same sender's signal.
    pub fn from_sender(sender: &watch::Sender<bool>) -> Self {
        Shutdown(sender.subscribe())
    }

    pub fn is_requested(&self) -> bool {
        *self.0.borrow() || self.0.has_changed().is_err()
    }

    /// Waits until the stop is requested. Returns at once if it already was.
    pub async fn requested(&self) {
        let _ = self.0.clone().wait_for(|is_requested| *is_requested).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn dropping_the_sender_requests_the_stop() {
        let (sender, shutdown) = Shutdown::channel();
        assert!(!shutdown.is_requested());
        drop(sender);
        assert!(shutdown.is_requested());
        shutdown.requested().await;
    }
}
