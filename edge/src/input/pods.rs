//! The pods of the Kubernetes cluster in which the edge runs, by their ids and their IP addresses.
//!
//! Kubernetes reports a pod's address a moment after its containers have started. So the first
//! request from an unknown address waits for that report. A pod that has ended stays for a while,
//! since a Collector may still pass on its spans.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tributary_otlp::pod::{Pod, PodKey, PodLookup};

/// How long a connection from an unknown address waits for Kubernetes to report its pod. Exporters
/// give up after 10 s.
const WAIT_FOR_POD: Duration = Duration::from_secs(5);
/// How long an address that belongs to no pod is remembered after its last connection. During this
/// time, its connections do not wait for a pod.
const REMEMBER_STRANGER: Duration = Duration::from_secs(3600);
/// The maximum number of remembered addresses that belong to no pod. Once it is reached, no
/// connection waits for Kubernetes to report its pod.
const MAX_STRANGERS: usize = 4096;
const REMEMBER_ENDED: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub struct PodTable {
    by_uid: BTreeMap<String, KnownPod>,
    /// The id of the pod that has had each address last.
    by_ip: HashMap<IpAddr, String>,
    /// The pods that have ended, oldest first, each with the time of its end and its id.
    ended: VecDeque<(Instant, String)>,
    /// The networks (/16, or /32 in IPv6) in which pods have had addresses. A connection from any
    /// other network does not wait for Kubernetes to report its pod.
    networks: BTreeSet<u32>,
}

#[derive(Debug)]
struct KnownPod {
    pod: Arc<Pod>,
    ips: Vec<IpAddr>,
    has_ended: bool,
}

#[derive(Debug, Default)]
pub struct Pods {
    table: watch::Sender<PodTable>,
    strangers: Mutex<BTreeMap<IpAddr, Instant>>,
}

impl PodTable {
    /// Adds or changes a running pod. It takes its addresses from any earlier pod.
    pub fn put(&mut self, pod: Pod, ips: Vec<IpAddr>) {
        self.networks.extend(ips.iter().map(network));
        self.by_ip.extend(ips.iter().map(|ip| (*ip, pod.uid.clone())));
        self.by_uid.insert(pod.uid.clone(), KnownPod { pod: Arc::new(pod), ips, has_ended: false });
    }

    /// Notes that a pod has ended, and forgets those that have ended long ago.
    pub fn end(&mut self, uid: &str) {
        if let Some(known) = self.by_uid.get_mut(uid).filter(|known| !known.has_ended) {
            known.has_ended = true;
            self.ended.push_back((Instant::now(), uid.into()));
        }
        let old = self.ended.partition_point(|(at, _)| at.elapsed() >= REMEMBER_ENDED);
        for (_, uid) in self.ended.drain(..old) {
            for ip in self.by_uid.remove(&uid).into_iter().flat_map(|known| known.ips) {
                if self.by_ip.get(&ip) == Some(&uid) {
                    self.by_ip.remove(&ip);
                }
            }
        }
    }

    /// Marks all pods as ended whose ids are not in `running`.
    pub fn end_others(&mut self, running: &BTreeSet<String>) {
        let others: Vec<_> =
            self.by_uid.keys().filter(|uid| !running.contains(*uid)).cloned().collect();
        for uid in &others {
            self.end(uid);
        }
    }

    fn at(&self, ip: IpAddr) -> Option<&KnownPod> {
        self.by_uid.get(self.by_ip.get(&ip)?)
    }
}

impl Pods {
    pub fn change(&self, change: impl FnOnce(&mut PodTable)) {
        self.table.send_modify(change);
    }

    /// Waits up to `WAIT_FOR_POD` for Kubernetes to report a running pod with this address. Returns
    /// at once if the address is outside the pods' networks, or has recently been waited for in
    /// vain.
    pub(crate) async fn await_sender(&self, ip: IpAddr) {
        let is_settled = |table: &PodTable| {
            !table.networks.contains(&network(&ip))
                || table.at(ip).is_some_and(|known| !known.has_ended)
        };
        let mut table = self.table.subscribe();
        if is_settled(&table.borrow()) || self.is_stranger(ip) {
            return;
        }
        if timeout(WAIT_FOR_POD, table.wait_for(is_settled)).await.is_err() {
            let mut strangers = self.strangers.lock();
            strangers.insert(ip, Instant::now());
        }
    }

    fn is_stranger(&self, ip: IpAddr) -> bool {
        let mut strangers = self.strangers.lock();
        strangers.retain(|_, since| since.elapsed() < REMEMBER_STRANGER);
        if let Some(since) = strangers.get_mut(&ip) {
            *since = Instant::now();
            return true;
        }
        strangers.len() >= MAX_STRANGERS
    }
}

impl PodLookup for Pods {
    fn find(&self, key: PodKey<'_>, sender: Option<IpAddr>) -> Option<Arc<Pod>> {
        let table = self.table.borrow();
        let known = match key {
            PodKey::Uid(uid) => table.by_uid.get(uid),
            PodKey::Ip(ip) => table.at(ip),
            PodKey::Sender => table.at(sender?),
        };
        Some(known?.pod.clone())
    }
}

fn network(ip: &IpAddr) -> u32 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits() >> 16,
        IpAddr::V6(ip) => (ip.to_bits() >> 96) as u32,
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    fn put(pods: &Pods, uid: &str, ip: IpAddr) {
        pods.change(|table| table.put(Pod { uid: uid.into(), ..Pod::default() }, vec![ip]));
    }

    fn uid(pods: &Pods, key: PodKey<'_>) -> Option<String> {
        pods.find(key, None).map(|pod| pod.uid.clone())
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_pod_at_the_address_of_an_ended_one_is_waited_for() {
        let pods = Pods::default();
        let ip = [10, 0, 0, 1].into();
        let began = Instant::now();
        put(&pods, "old", ip);
        pods.change(|table| table.end("old"));
        tokio::join!(pods.await_sender(ip), async {
            sleep(Duration::from_secs(1)).await;
            put(&pods, "new", ip);
        });
        assert_eq!(began.elapsed(), Duration::from_secs(1));
        assert_eq!(uid(&pods, PodKey::Uid("old")).as_deref(), Some("old"));

        sleep(REMEMBER_ENDED).await;
        pods.change(|table| table.end_others(&["new".into()].into()));
        assert_eq!(uid(&pods, PodKey::Uid("old")), None);
        assert_eq!(uid(&pods, PodKey::Ip(ip)).as_deref(), Some("new"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_sender_that_is_no_pod_waits_once_and_only_in_the_network_of_pods() {
        let pods = Pods::default();
        let began = Instant::now();
        put(&pods, "pod", [10, 0, 0, 1].into());
        for ip in [[10, 1, 0, 1], [10, 0, 0, 1], [10, 0, 0, 2], [10, 0, 0, 2]] {
            pods.await_sender(ip.into()).await;
        }
        assert_eq!(began.elapsed(), WAIT_FOR_POD);
    }
}
