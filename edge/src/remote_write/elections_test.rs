use std::future::pending;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use tokio::time::sleep;
use tributary_proto::link::ElectedReplicas;

use super::*;

/// Cores that give a scripted response, and hang while they have none.
#[derive(Default)]
struct Cores {
    elected: Mutex<Option<ElectedReplica>>,
    requests: AtomicUsize,
}

#[async_trait]
impl ReplicaElector for Cores {
    async fn elect(&self, request: ElectReplicas) -> Result<ElectedReplicas, String> {
        self.requests.fetch_add(1, Relaxed);
        let elected = self.elected.lock().clone();
        let Some(elected) = elected else { return pending().await };
        Ok(ElectedReplicas { elected: vec![elected; request.candidates.len()] })
    }
}

struct Site {
    cores: Arc<Cores>,
    elections: Elections,
}

impl Site {
    fn new() -> Self {
        let cores = Arc::new(Cores::default());
        Site { elections: Elections::new(cores.clone()), cores }
    }

    fn let_cores_answer(&self, replica: &str, age_s: u64) {
        let elected = ElectedReplica { replica: replica.into(), age_ms: 1000 * age_s };
        *self.cores.elected.lock() = Some(elected);
    }

    fn cut_link(&self) {
        *self.cores.elected.lock() = None;
    }

    async fn verdict(&self, pair: &str, name: &str) -> Verdict {
        let replica = Replica { pair, name };
        self.elections.decide(&Tenant::default(), [replica].into()).await.0[&replica]
    }

    /// Lets these replicas write every five seconds. Returns the names of those that were stored.
    async fn scrape(&self, replicas: &[&str], times: usize) -> String {
        let mut stored = String::new();
        for _ in 0..times {
            let began = Instant::now();
            for name in replicas {
                if self.verdict("prod", name).await == Verdict::Store {
                    stored.push_str(name);
                }
            }
            sleep(Duration::from_secs(5) - began.elapsed()).await;
        }
        stored
    }
}

#[tokio::test(start_paused = true)]
async fn the_cores_are_asked_only_to_renew_the_election() {
    let site = Site::new();
    site.let_cores_answer("a", 0);
    assert_eq!(site.scrape(&["b", "a"], 12).await, "a".repeat(12));
    assert_eq!(site.cores.requests.load(Relaxed), 4);
}

#[tokio::test(start_paused = true)]
async fn a_replica_waits_while_the_elected_one_writes_to_another_node() {
    let site = Site::new();
    site.let_cores_answer("a", 10);
    assert_eq!(site.scrape(&["b"], 12).await, "");
    assert_eq!(site.cores.requests.load(Relaxed), 3);
    site.let_cores_answer("b", 0);
    assert_eq!(site.scrape(&["b"], 2).await, "bb");
}

#[tokio::test(start_paused = true)]
async fn a_pair_goes_on_and_fails_over_while_no_core_answers() {
    let site = Site::new();
    site.let_cores_answer("a", 0);
    assert_eq!(site.scrape(&["a", "b"], 2).await, "aa");
    site.cut_link();
    assert_eq!(site.scrape(&["b", "a"], 60).await, "a".repeat(60));
    // The last request of `a` was less than five seconds ago, and it stays elected for 30.
    assert_eq!(site.scrape(&["b"], 5).await, "");
    assert!(site.scrape(&["b"], 3).await.starts_with("bb"));
    assert_eq!(site.scrape(&["a", "b"], 20).await, "b".repeat(20));

    // The cores decide again once they answer.
    site.let_cores_answer("a", 0);
    site.scrape(&["a", "b"], 2).await;
    assert_eq!(site.scrape(&["a", "b"], 2).await, "aa");
}

#[tokio::test(start_paused = true)]
async fn an_edge_that_starts_without_a_core_elects_the_first_replica() {
    let site = Site::new();
    let second = async {
        sleep(CORE_TIMEOUT / 2).await;
        site.verdict("prod", "a").await
    };
    let verdicts = tokio::join!(site.verdict("prod", "b"), second);
    assert_eq!(verdicts, (Verdict::Store, Verdict::Deduplicate));
}

#[tokio::test(start_paused = true)]
async fn pairs_are_limited_by_the_cores_and_at_the_edge() {
    let site = Site::new();
    site.let_cores_answer("", 0);
    assert_eq!(site.verdict("0", "a").await, Verdict::TooManyPairs);
    site.let_cores_answer("a", 0);
    for pair in 0..Limit::HA_CLUSTERS.allowed {
        assert_eq!(site.verdict(&pair.to_string(), "a").await, Verdict::Store);
    }
    assert_eq!(site.verdict("new", "a").await, Verdict::TooManyPairs);
    sleep(2 * FAILOVER_AFTER).await;
    assert_eq!(site.verdict("new", "a").await, Verdict::Store);
}
