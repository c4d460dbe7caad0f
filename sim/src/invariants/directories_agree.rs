//! In the end all nodes have the same tenants and keys, with every change that was acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_access::Directory;

use super::{RECOVERY, Violation, violated};
use crate::clients::Entry;

const NAME: &str = "directories agree";

pub(crate) async fn directories_agree(
    of_all_nodes: impl Fn() -> Vec<Arc<Directory>>,
    promised: BTreeMap<Entry, bool>,
) -> Result<(), Violation> {
    let began = Instant::now();
    let directory = loop {
        let mut all = of_all_nodes();
        if all.iter().all(|directory| *directory == all[0]) {
            break all.swap_remove(0);
        }
        if began.elapsed() > RECOVERY {
            let versions = Vec::from_iter(all.iter().map(|directory| directory.version));
            return violated(NAME, format!("the nodes have the versions {versions:?}"));
        }
        sleep(Duration::from_millis(100)).await;
    };
    for (entry, must_exist) in promised {
        let exists = match &entry {
            Entry::Tenant(name) => directory.has_tenant(name),
            Entry::Key(fingerprint) => directory.keys.contains_key(fingerprint),
        };
        if exists != must_exist {
            return violated(NAME, format!("the acknowledged change of {entry:?} is lost"));
        }
    }
    Ok(())
}
