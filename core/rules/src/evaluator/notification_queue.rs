//! The notifications that wait for one address of an Alertmanager. No IO.
//!
//! Each lane has a queue of its own, and a request takes one alert of each lane in turn. So however
//! many alerts of one tenant wait, the page of another is in one of the next requests.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use tributary_model::Labels;

use super::role::RoleCheck;
use crate::evaluation::Lane;

/// The size limit of one request, in bytes. A larger alert is sent alone. Proxies often refuse more
/// than 1 MiB.
pub(super) const REQUEST_BYTES: usize = 512 << 10;

/// The origin of notifications.
#[derive(Clone)]
pub(super) struct Sender {
    pub(super) lane: Lane,
    /// The role that has produced the alerts. They are dropped once it has ended, since the next
    /// evaluator sends them.
    pub(super) role: Arc<dyn RoleCheck>,
    /// The size of the lane's queue. While it is full, notifications of further alerts are dropped;
    /// each is repeated after a minute.
    pub(super) max_bytes: usize,
}

#[derive(Default)]
pub(super) struct NotificationQueue {
    lanes: BTreeMap<Lane, Waiting>,
    /// The lane with which the last request has ended.
    last_lane: Option<Lane>,
}

struct Waiting {
    role: Arc<dyn RoleCheck>,
    /// The JSON of each alert, by its labels.
    alerts: BTreeMap<Labels, Arc<str>>,
    bytes: usize,
}

/// The alerts of one request, and the roles that have produced them.
#[derive(Default)]
pub(super) struct Request {
    pub(super) roles: Vec<Arc<dyn RoleCheck>>,
    pub(super) alerts: Vec<(Lane, Labels, Arc<str>)>,
}

impl NotificationQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Queues an alert, or replaces the waiting one with its labels. Returns false if the lane's
    /// queue is full.
    pub(super) fn push(&mut self, sender: &Sender, labels: &Labels, alert: &Arc<str>) -> bool {
        let new = || Waiting { role: sender.role.clone(), alerts: BTreeMap::new(), bytes: 0 };
        let waiting = self.lanes.entry(sender.lane.clone()).or_insert_with(new);
        if waiting.role.has_ended() {
            *waiting = new();
        }
        if waiting.bytes > sender.max_bytes && !waiting.alerts.contains_key(labels) {
            return false;
        }
        waiting.bytes += alert.len();
        waiting.bytes -=
            waiting.alerts.insert(labels.clone(), alert.clone()).map_or(0, |earlier| earlier.len());
        true
    }

    /// The next request, with at most `most` alerts. They stay in the queue until they are removed.
    pub(super) fn peek(&mut self, most: usize) -> Option<Request> {
        self.lanes.retain(|_, waiting| !waiting.role.has_ended());
        let after = self.last_lane.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let lanes = self.lanes.range::<Lane, _>((after, Bound::Unbounded)).chain(&self.lanes);
        let lanes = lanes.take(self.lanes.len());
        let mut turns: VecDeque<_> =
            lanes.map(|(lane, waiting)| (lane, waiting, waiting.alerts.iter())).collect();
        let mut request = Request::default();
        let mut bytes = 0;
        while request.alerts.len() < most
            && let Some((lane, waiting, mut alerts)) = turns.pop_front()
        {
            let is_first = alerts.len() == waiting.alerts.len();
            let Some((labels, alert)) = alerts.next() else { continue };
            bytes += alert.len();
            if bytes > REQUEST_BYTES.max(alert.len()) {
                break;
            }
            if is_first {
                request.roles.push(waiting.role.clone());
            }
            request.alerts.push((lane.clone(), labels.clone(), alert.clone()));
            turns.push_back((lane, waiting, alerts));
        }
        self.last_lane = Some(request.alerts.last()?.0.clone());
        Some(request)
    }

    /// Removes alerts from the queue after their request has ended, unless a newer notification has
    /// replaced them meanwhile.
    pub(super) fn remove(&mut self, request: &Request) {
        for (lane, labels, alert) in &request.alerts {
            let Some(waiting) = self.lanes.get_mut(lane) else { continue };
            if waiting.alerts.get(labels).is_some_and(|latest| Arc::ptr_eq(latest, alert)) {
                waiting.alerts.remove(labels);
                waiting.bytes -= alert.len();
            }
        }
        self.lanes.retain(|_, waiting| !waiting.alerts.is_empty());
    }
}
