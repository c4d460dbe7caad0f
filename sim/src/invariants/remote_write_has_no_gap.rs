//! Whichever cores have sent them, a server gets all samples of a series by remote write. It is as
//! strict about their order as Prometheus, and loses requests and responses.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tributary_access::{Access, Limits};
use tributary_edge::remote_write::{Decoder, SeriesChecks, WriteMessage, decompress};
use tributary_model::Tenant;
use tributary_prometheus::Version;
use tributary_query::parse_selector;
use tributary_receivers::WriteFormat;
use tributary_rules::{RemoteWriteClient, RemoteWriteTarget};
use tributary_runtime::{Cause, Outcome};
use tributary_time::Timestamp;

use super::rules_run_once::clock_samples;
use super::{Violation, violated};
use crate::clock::now;
use crate::random::{one_in, pause};

/// How long the last samples may take after the faults.
const BOUND: Duration = Duration::from_secs(120);

/// A simulated remote write server. It keeps the values of the recorded series `clock` by their
/// times.
#[derive(Clone, Default)]
pub(crate) struct RemoteStore(Arc<Mutex<BTreeMap<Timestamp, f64>>>);

impl RemoteStore {
    pub(crate) fn target(&self) -> RemoteWriteTarget {
        RemoteWriteTarget {
            name: "store".into(),
            tenant: Some(Tenant::system()),
            selectors: vec![parse_selector("clock").expect("it is valid")],
            version: Version::Two,
            delay: Duration::from_secs(5),
            max_wait: Duration::from_secs(300),
            resend: Duration::ZERO,
            client: Arc::new(self.clone()),
        }
    }

    fn last_time(&self) -> Option<Timestamp> {
        self.0.lock().keys().next_back().copied()
    }
}

#[async_trait]
impl RemoteWriteClient for RemoteStore {
    async fn send(&self, _: &Tenant, body: Bytes, _samples: u64) -> Outcome {
        pause(1..300).await;
        if one_in(6) {
            return Outcome::unavailable(Cause::Connection, "the request is lost");
        }
        let samples = samples_of(&body);
        if samples.iter().any(|(time, _)| Some(*time) <= self.last_time()) {
            return Outcome::Rejected { reason: "out of order sample".into() };
        }
        self.0.lock().extend(samples);
        pause(1..300).await;
        if one_in(6) {
            return Outcome::unavailable(Cause::Connection, "the response is lost");
        }
        Outcome::accepted()
    }
}

pub(crate) async fn remote_write_has_no_gap(
    store: &RemoteStore,
    period: RangeInclusive<Timestamp>,
) -> Result<(), Violation> {
    let began = Instant::now();
    while store.last_time() < Some(*period.end()) && began.elapsed() < BOUND {
        sleep(Duration::from_secs(1)).await;
    }
    let stored = store.0.lock();
    match clock_samples(&period).find(|(time, value)| stored.get(time) != Some(value)) {
        None => Ok(()),
        Some(sample) => violated("remote write has no gap", format!("{sample:?} is missing")),
    }
}

fn samples_of(body: &Bytes) -> Vec<(Timestamp, f64)> {
    const VALID: &str = "cores send valid requests";
    let account = Access::default().account(&Tenant::default());
    let format = WriteFormat { is_version_2: true, is_zstd: false };
    let bytes = decompress(format, body, &mut ()).expect(VALID);
    let message = WriteMessage::new(format, &bytes, &mut ()).expect(VALID);
    let decoder = Decoder {
        checks: SeriesChecks::new(&account, &Limits::default(), now(), Duration::MAX),
        ha_labels: &Default::default(),
        verdicts: &Default::default(),
        external: &Default::default(),
    };
    let request = decoder.decode(&message, &mut ()).expect(VALID).samples;
    let points = request.rows().flat_map(|row| row.points);
    points.map(|(time, value)| (*time, value.float())).collect()
}
