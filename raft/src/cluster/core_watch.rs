//! Notices when another core of the cluster does not answer, for the log and for alerts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use tributary_proto::link::{CoreMember, Identify};
use tributary_proto::{Metric, MetricValue, Shutdown};

use crate::cluster::status::Cluster;

pub struct CoreWatch {
    cluster: Cluster,
    /// By name: whether each other core has answered the latest question.
    answers: Mutex<BTreeMap<String, bool>>,
}

const ASK_EVERY: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

impl CoreWatch {
    pub fn new(cluster: Cluster) -> Arc<Self> {
        Arc::new(CoreWatch { cluster, answers: Mutex::default() })
    }

    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let watch = async {
            loop {
                self.ask().await;
                sleep(ASK_EVERY).await;
            }
        };
        tokio::select! {
            () = shutdown.requested() => {}
            () = watch => {}
        }
    }

    async fn ask(&self) {
        let Some(links) = &self.cluster.groups.node.links else { return };
        let others: Vec<_> =
            self.cluster.groups.node.others().map(|(_, core)| core.clone()).collect();
        let ask = |core: CoreMember| async move {
            let link = links.quick(&core.address);
            let answer = match timeout(ANSWER_TIMEOUT, link.ask(Identify {}, Bytes::new())).await {
                Ok(answer) => answer.map(drop).map_err(|error| error.to_string()),
                Err(_) => Err("no answer in time".into()),
            };
            (core.name, answer)
        };
        for (core, answer) in join_all(others.into_iter().map(ask)).await {
            let mut answers = self.answers.lock().expect("nothing panics while it is held");
            let before = answers.insert(core.clone(), answer.is_ok()).unwrap_or(true);
            match answer {
                Err(reason) if before => warn!(core, reason, "another core does not answer"),
                Ok(()) if !before => info!(core, "the other core answers again"),
                Ok(()) | Err(_) => {}
            }
        }
    }

    pub fn collect(&self) -> Vec<Metric> {
        let answers = self.answers.lock().expect("nothing panics while it is held");
        let metric = |(core, answers): (&String, &bool)| Metric {
            name: "tributary_core_up",
            help: "Whether another core of the cluster answers this one.",
            labels: vec![("core", core.clone())],
            value: MetricValue::Gauge(f64::from(u8::from(*answers))),
        };
        answers.iter().map(metric).collect()
    }
}
