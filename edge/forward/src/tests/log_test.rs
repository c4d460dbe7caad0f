//! A failure that lasts does not flood the log.

use std::collections::BTreeMap;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use super::*;

/// The number of warnings from each module.
#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<BTreeMap<&'static str, usize>>>);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == Level::WARN {
            *self.0.lock().entry(event.metadata().target()).or_default() += 1;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_causes_one_warning_of_each_kind_in_ten_seconds() {
    let disk = MemoryDisk::new();
    let larger = Options { limit_bytes: 10 * LIMIT_BYTES, ..options(false) };
    let running = Running::start_with(&disk, larger, vec![Server::down().named("a")]).await;
    for tenant in ["a", "b", "c", "d", "e"] {
        running.send(tenant, &"x".repeat(20_000)).await.unwrap();
    }
    running.crash(&disk, 1).await;

    // The queues exceed the smaller limit, and none can begin the file that would free its last.
    let _running = Running::start(&disk, false, vec![Server::up().named("a")]).await;
    disk.set_capacity(Some(disk.used_bytes()));
    disk.fail(Fault::always(Operation::Replace));
    let warnings = Warnings::default();
    let subscriber = tracing_subscriber::registry().with(warnings.clone());
    let _log = tracing::subscriber::set_default(subscriber);
    sleep(Duration::from_secs(55)).await;
    let expected = [
        ("tributary_forward::forwarding_service", 6),
        ("tributary_forward::queue::queue_set", 6),
        ("tributary_forward::queue::writer", 6),
    ];
    assert_eq!(*warnings.0.lock(), BTreeMap::from(expected));
}
