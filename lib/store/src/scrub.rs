//! Scrubbing: the scrubber reads all rows of one shard after the other, so that damage is found
//! while a replica or a backup can still replace the data.
//!
//! ```text
//! a round: shard 0 ▸ page ▸ pause ▸ page ▸ pause … ▸ shard 1 ▸ …
//! ```
//!
//! A round starts at a fixed interval, or on request; then there are no pauses. Otherwise it reads
//! for a fiftieth of the time. Its position is saved in a file, so that a round continues after a
//! restart.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use tributary_disk::Disk;
use tributary_model::codec::hex;
use tributary_runtime::{Clock, Shutdown};
use tributary_time::{Millis, Timestamp};

use crate::shard::ScrubCursor;
use crate::store_handle::StoreHandle;

/// The scrubber's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Rounds finished since the process started.
    pub rounds: u64,
    /// The shard that is being read. `None` between rounds.
    pub shard: Option<u16>,
    /// Rows read in this round, since the process started.
    pub rows: u64,
    /// When the last round ended. It is the epoch if no round has ended yet.
    pub ended: Timestamp,
}

pub struct Scrubber {
    store: StoreHandle,
    disk: Arc<dyn Disk>,
    /// The interval between two rounds of scrubbing, each of which reads all shards. If it is zero,
    /// rounds start only on request.
    every: Duration,
    /// The clock that decides when a round is due.
    clock: Arc<dyn Clock>,
    requested: Arc<Notify>,
    progress: watch::Sender<Progress>,
    saved_at: Instant,
}

#[derive(Clone)]
pub struct ScrubHandle {
    requested: Arc<Notify>,
    progress: watch::Receiver<Progress>,
}

const PATH: &str = "shards/SCRUB";
/// How long the scrubber sleeps after a page of rows, as a multiple of the time that the page took.
/// With 49, it reads for about 2% of the time.
const PAUSE_FACTOR: u32 = 49;
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// How often the position is saved. After a restart, at most this much work is repeated.
const SAVE_EVERY: Duration = Duration::from_secs(60);
/// How often the scrubber checks whether its next round is due. The clock may be changed meanwhile,
/// so one long sleep would not do.
const CHECK_EVERY: Duration = Duration::from_secs(600);
/// How often the scrubber retries a failed read before it skips the shard until the next round.
const TRIES: u32 = 10;
/// The backoff after the scrubber has failed to read a page of rows.
const RETRY_BACKOFF: Duration = Duration::from_secs(2);

/// The content of the scrubber's file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ScrubCheckpoint {
    ended: Timestamp,
    /// The position in the current round: shard and row.
    position: Option<(u16, ScrubCursor)>,
}

impl Scrubber {
    pub fn new(
        store: StoreHandle,
        disk: Arc<dyn Disk>,
        every: Duration,
        clock: Arc<dyn Clock>,
    ) -> (Self, ScrubHandle) {
        let requested = Arc::new(Notify::new());
        let (progress, watching) = watch::channel(Progress::default());
        let handle = ScrubHandle { requested: requested.clone(), progress: watching };
        let saved_at = Instant::now();
        (Scrubber { store, disk, every, clock, requested, progress, saved_at }, handle)
    }

    pub async fn run(mut self, shutdown: Shutdown) {
        tokio::select! {
            () = self.work() => {}
            () = shutdown.requested() => {}
        }
    }

    async fn work(&mut self) {
        // If the file cannot be read, start a new round at once.
        let text = self.disk.read(PATH).await.ok().flatten().unwrap_or_default();
        let mut checkpoint = ScrubCheckpoint::read(&text).unwrap_or_default();
        self.progress.send_modify(|progress| progress.ended = checkpoint.ended);
        loop {
            let mut is_requested = false;
            while checkpoint.position.is_none() && !is_requested && !self.is_due(checkpoint.ended) {
                is_requested = timeout(CHECK_EVERY, self.requested.notified()).await.is_ok();
            }
            self.round(&mut checkpoint, is_requested).await;
        }
    }

    fn is_due(&self, ended: Timestamp) -> bool {
        let every = Millis::from_duration(self.every);
        every > Millis::ZERO && self.clock.now() >= ended.saturating_add(every)
    }

    async fn round(&mut self, checkpoint: &mut ScrubCheckpoint, mut is_requested: bool) {
        let (mut shard, mut cursor) = checkpoint.position.take().unwrap_or_default();
        self.progress.send_modify(|progress| progress.rows = 0);
        let mut failed = 0;
        let mut skipped = 0;
        while shard < self.store.shards() {
            self.progress.send_modify(|progress| progress.shard = Some(shard));
            let began = Instant::now();
            match self.store.scrub(shard, cursor.clone()).await {
                Ok(page) => {
                    failed = 0;
                    self.progress.send_modify(|progress| progress.rows += page.rows);
                    match page.next {
                        Some(next) => cursor = next,
                        None => {
                            shard += 1;
                            cursor = ScrubCursor::default();
                        }
                    }
                }
                Err(error) if failed < TRIES && !self.is_failed(shard) => {
                    warn!(shard, %error, "cannot read the shard's rows, will try again");
                    failed += 1;
                    sleep(RETRY_BACKOFF).await;
                }
                Err(error) => {
                    warn!(shard, %error, "cannot read the shard's rows, skipping the shard");
                    shard += 1;
                    cursor = ScrubCursor::default();
                    failed = 0;
                    skipped += 1;
                }
            }
            checkpoint.position = Some((shard, cursor.clone()));
            if self.saved_at.elapsed() > SAVE_EVERY {
                self.save(checkpoint).await;
            }
            if !is_requested {
                let pause = (began.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE);
                is_requested = timeout(pause, self.requested.notified()).await.is_ok();
            }
        }
        *checkpoint = ScrubCheckpoint { ended: self.clock.now(), position: None };
        self.save(checkpoint).await;
        if skipped == 0 {
            let ended_seconds = u64::try_from(checkpoint.ended.as_secs()).unwrap_or(0);
            self.store.metrics().scrubbed_seconds.set(ended_seconds);
        }
        self.progress.send_modify(|progress| {
            progress.rounds += 1;
            progress.shard = None;
            progress.ended = checkpoint.ended;
        });
        let rows = self.progress.borrow().rows;
        info!(rows, shards_skipped = skipped, "scrubbed all rows");
    }

    fn is_failed(&self, shard: u16) -> bool {
        self.store.failed_shards().iter().any(|failure| failure.shard.0 == shard)
    }

    async fn save(&mut self, checkpoint: &ScrubCheckpoint) {
        self.saved_at = Instant::now();
        if let Err(error) = self.disk.replace(PATH, checkpoint.text().into()).await {
            warn!(%error, "cannot save the scrubber's position");
        }
    }
}

impl ScrubHandle {
    pub fn progress(&self) -> Progress {
        *self.progress.borrow()
    }

    /// Makes the scrubber finish its current round through all shards at full speed, or start a new
    /// one. Returns the progress when the round has ended, or after `patience`.
    pub async fn round(&self, patience: Duration) -> Progress {
        let mut progress = self.progress.clone();
        let before = progress.borrow().rounds;
        self.requested.notify_one();
        // An error means that the scrubber has stopped: return its last progress.
        let _ = timeout(patience, progress.wait_for(|progress| progress.rounds > before)).await;
        self.progress()
    }
}

impl ScrubCheckpoint {
    fn text(&self) -> String {
        let mut text = format!("{}\n", self.ended.as_ms());
        if let Some((shard, ScrubCursor { family, from })) = &self.position {
            text += &format!("{shard} {family} {}\n", hex(from));
        }
        text
    }

    fn read(text: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(text).ok()?.lines();
        let ended = Timestamp::from_ms(lines.next()?.parse().ok()?);
        let Some(line) = lines.next() else {
            return Some(ScrubCheckpoint { ended, position: None });
        };
        let mut words = line.split(' ');
        let shard = words.next()?.parse().ok()?;
        let family = words.next()?.parse().ok()?;
        let from = words
            .next()?
            .as_bytes()
            .chunks(2)
            .map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok())
            .collect::<Option<_>>()?;
        Some(ScrubCheckpoint { ended, position: Some((shard, ScrubCursor { family, from })) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_is_read_back() {
        let cursor = ScrubCursor { family: 3, from: vec![0, 255] };
        for position in [None, Some((7, cursor)), Some((0, ScrubCursor::default()))] {
            let checkpoint = ScrubCheckpoint { ended: Timestamp::from_ms(5), position };
            assert_eq!(ScrubCheckpoint::read(checkpoint.text().as_bytes()), Some(checkpoint));
        }
        assert_eq!(ScrubCheckpoint::read(b"5\n1 x"), None);
    }
}
