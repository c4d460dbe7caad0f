//! What the local copy of an edge has at its site: a folder and an Alertmanager.

use std::sync::Arc;

use async_trait::async_trait;
use tributary_core::{CopyHost, CopySpace, Environment, Options};

use crate::clock::SteppingClock;
use crate::disk::SimDisk;
use crate::invariants::SimAlertmanager;

pub(crate) struct Site {
    /// The data folder of the local copy. It is a disk of its own, so that it can fail alone.
    pub(crate) folder: SimDisk,
    pub(crate) alertmanager: SimAlertmanager,
    clock: SteppingClock,
}

impl Site {
    pub(super) fn new(clock: SteppingClock) -> Arc<Self> {
        Arc::new(Site {
            folder: SimDisk::new(None),
            alertmanager: SimAlertmanager::default(),
            clock,
        })
    }
}

#[async_trait]
impl CopyHost for Site {
    async fn open(&self) -> Result<(Environment, Options), String> {
        self.folder.lose_power();
        let mut options = Options::default();
        options.rules.alertmanagers = vec![self.alertmanager.target("site")];
        Ok((Environment::new(self.folder.reopen(), Arc::new(self.clock.clone())), options))
    }

    async fn delete(&self) -> std::io::Result<()> {
        self.folder.erase().await;
        Ok(())
    }

    async fn space(&self) -> CopySpace {
        CopySpace { used_bytes: self.folder.memory.used_bytes(), is_disk_nearly_full: false }
    }

    fn is_short_of_memory(&self) -> bool {
        false
    }
}
