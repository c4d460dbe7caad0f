//! Starts a core without a link.

use std::sync::Arc;

use tributary_core::testing::SHARDS;
use tributary_core::{Core, Environment, Options};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::testing::ManualClock;
use tributary_rules::{Notification, Notifier, Role};

pub(crate) struct NoAlertmanager;

impl Notifier for NoAlertmanager {
    fn notify(&self, _: &Role, _: Vec<Notification>) {}
}

pub(crate) async fn start(disk: MemoryDisk, clock: Arc<ManualClock>, mut options: Options) -> Core {
    options.member.shards = SHARDS;
    let environment = Environment::new(disk, clock, Arc::new(NoAlertmanager));
    Box::pin(Core::start(environment, options)).await.expect("the core starts")
}
