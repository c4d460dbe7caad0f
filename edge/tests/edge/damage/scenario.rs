//! Runs an edge on paused time, kills it, and starts it again on the files that it left.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{Options, Sample, SampleDelivery};
use tributary_model::{Labels, Tenant};
use tributary_runtime::Clock;
use tributary_runtime::testing::TokioClock;
use tributary_time::NanoTimestamp;
use tributary_traffic::otlp::service_spans;

use crate::damage::core::{Availability, Core, CoreState, Counted, Link, SHARDS};
use crate::damage::journal::{DIR, Folder};
use crate::kit::paused;
use crate::kit::process::{EdgeProcess, identity};
use crate::kit::requests::{numbered_span, request_with};

const SERVICES: [&str; 7] = ["cart", "pay", "mail", "search", "stock", "login", "ads"];
const WINDOW_MS: i64 = 10_000;

/// The counts of one acknowledged request.
#[derive(Clone, Debug)]
pub(crate) struct Acked {
    pub(crate) at_ns: u64,
    pub(crate) counts: Counted,
}

/// The state of an edge and its core after the edge was killed.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) folder: Folder,
    pub(crate) held: CoreState,
    pub(crate) acked: Vec<Acked>,
    now: NanoTimestamp,
    boots: u64,
    segment_bytes: u64,
}

pub(crate) struct Scenario {
    clock: Arc<TokioClock>,
    pub(crate) core: Arc<Core>,
    /// The connection of the latest start of the edge.
    link: Arc<Link>,
    disk: MemoryDisk,
    segment_bytes: u64,
    boots: u64,
    pub(crate) acked: Vec<Acked>,
}

/// Starts and kills an edge `starts` times, while shards fail and recover.
pub(crate) fn after_crashes(
    seed: u64,
    segment_bytes: u64,
    starts: usize,
    steps: usize,
) -> Snapshot {
    paused(async move {
        let nothing = Snapshot {
            folder: Folder::new(),
            held: CoreState::default(),
            acked: Vec::new(),
            now: NanoTimestamp::from_ns(1_700_000_000_000_000_000),
            boots: 0,
            segment_bytes,
        };
        let mut rng = StdRng::seed_from_u64(seed);
        let mut scenario = Scenario::from_snapshot(&nothing).await;
        for _ in 0..starts {
            let process = scenario.open().await;
            scenario.send_traffic(&process, steps, &mut rng).await;
            scenario.kill(process).await;
        }
        scenario.snapshot().await
    })
}

impl Scenario {
    pub(crate) async fn from_snapshot(snapshot: &Snapshot) -> Self {
        let disk = MemoryDisk::new();
        disk.create_dir(DIR).await.expect("the disk works");
        disk.create_dir("edge/fingerprints").await.expect("the disk works");
        disk.create_dir("edge/outbox").await.expect("the disk works");
        for (path, bytes) in &snapshot.folder {
            disk.replace(path, bytes.clone()).await.expect("the disk works");
        }
        let clock = Arc::new(TokioClock::starting_at(snapshot.now));
        let core = Core::new(snapshot.held.clone());
        Scenario {
            clock,
            link: core.link(),
            core,
            disk,
            segment_bytes: snapshot.segment_bytes,
            boots: snapshot.boots,
            acked: snapshot.acked.clone(),
        }
    }

    pub(crate) async fn open(&mut self) -> EdgeProcess {
        self.boots += 1;
        self.link = self.core.link();
        let options = Options { segment_bytes: self.segment_bytes, ..Options::default() };
        let identity = identity(1, self.boots);
        let files = Arc::new(self.disk.clone());
        EdgeProcess::start(options, identity, files, self.clock.clone(), self.link.clone()).await
    }

    /// Sends requests and samples while shards fail and recover.
    pub(crate) async fn send_traffic(
        &mut self,
        process: &EdgeProcess,
        steps: usize,
        rng: &mut StdRng,
    ) {
        for _ in 0..steps {
            // After a long pause no window is open, and all that is acknowledged can be trimmed.
            let pause = if rng.gen_ratio(1, 10) { 20_000..30_000 } else { 100..2_500 };
            sleep(Duration::from_millis(rng.gen_range(pause))).await;
            if rng.gen_ratio(1, 3) {
                let availability = [
                    Availability::Up,
                    Availability::Up,
                    Availability::Down,
                    Availability::LosesAnswers,
                ][rng.gen_range(0..4)];
                self.core.set_availability(rng.gen_range(0..usize::from(SHARDS)), availability);
            }
            if rng.gen_ratio(1, 6) {
                self.send_samples(process).await;
            } else {
                self.send(process, rng).await;
            }
        }
    }

    pub(crate) fn heal_shards(&self) {
        for shard in 0..usize::from(SHARDS) {
            self.core.set_availability(shard, Availability::Up);
        }
    }

    async fn send(&mut self, process: &EdgeProcess, rng: &mut impl Rng) {
        let at_ns = self.clock.now_ns().as_ns();
        let mut counts = Counted::new();
        let resource_spans = (0..rng.gen_range(1..5)).map(|number: u64| {
            let service = SERVICES[rng.gen_range(0..SERVICES.len())];
            let before_ms: u64 = match rng.gen_range(0..10) {
                0 => rng.gen_range(10_000..40_000),
                _ => rng.gen_range(0..3_000),
            };
            let ahead_ms = if rng.gen_ratio(1, 25) { 90_000 } else { 0 };
            let end_ns = at_ns + ahead_ms * 1_000_000 - before_ms * 1_000_000;
            let end_ms = (end_ns / 1_000_000) as i64;
            let window = end_ms.div_euclid(WINDOW_MS) * WINDOW_MS + WINDOW_MS;
            *counts.entry((service.to_owned(), window)).or_default() += 1;
            service_spans(service, [numbered_span("", end_ns, number)])
        });
        let request = request_with(resource_spans);
        let answer = process.handle.ingest(request).await.expect("a request is acked");
        assert_eq!(answer.accepted, counts.values().sum::<u64>());
        self.acked.push(Acked { at_ns, counts });
    }

    async fn send_samples(&mut self, process: &EdgeProcess) {
        let at_ns = self.clock.now_ns().as_ns();
        let time = NanoTimestamp::from_ns(at_ns).to_timestamp();
        let labels = Labels::from_pairs([("__name__", "up"), ("at", &at_ns.to_string())]);
        let sample = Sample { labels, time, value: 1.0 };
        process
            .handle
            .ingest_samples(&Tenant::default(), vec![sample], SampleDelivery::WithWindow)
            .await
            .expect("acked");
        self.acked.push(Acked { at_ns, counts: [(("sample".into(), time.as_ms()), 1)].into() });
    }

    pub(crate) async fn kill(&mut self, process: EdgeProcess) {
        self.link.is_up.store(false, Ordering::Relaxed);
        process.task.kill().await;
        self.disk.kill(0);
        self.disk = self.disk.reopen();
    }

    pub(crate) async fn snapshot(&self) -> Snapshot {
        let mut folder = Folder::new();
        for dir in ["edge", DIR, "edge/fingerprints", "edge/outbox"] {
            for name in self.disk.list(dir).await.expect("the disk works") {
                let path = format!("{dir}/{name}");
                if let Ok(Some(bytes)) = self.disk.read(&path).await {
                    folder.insert(path, bytes);
                }
            }
        }
        Snapshot {
            folder,
            held: self.core.held(),
            acked: self.acked.clone(),
            now: self.clock.now_ns(),
            boots: self.boots,
            segment_bytes: self.segment_bytes,
        }
    }
}
