//! Starts a core without a link.

use std::sync::Arc;

use tributary_core::testing::SHARDS;
use tributary_core::{Core, Environment, Options};
use tributary_disk::memory::MemoryDisk;
use tributary_runtime::testing::ManualClock;

pub(crate) async fn start(disk: MemoryDisk, clock: Arc<ManualClock>, mut options: Options) -> Core {
    options.member.shards = SHARDS;
    let environment = Environment::new(disk, clock);
    Core::start(environment, options).await.expect("the core starts")
}
