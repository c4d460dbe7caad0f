//! Tests that the log stays within its size, even if some streams keep old records.

use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::model::{append, open, purge, put};
use crate::crash_test::run;
use crate::streams::{Index, Options, Recovered, StreamError, StreamId, StreamOp, Streams};
use tributary_disk::memory::MemoryDisk;

const SEGMENT: u64 = 16 << 10;
const OPTIONS: Options =
    Options { segment_bytes: SEGMENT, max_bytes: 24 * SEGMENT, queue_bytes: 1 << 20 };

async fn start(disk: &MemoryDisk) -> (Streams, Recovered) {
    Streams::open(Arc::new(disk.clone()), "log", OPTIONS).await.unwrap()
}

/// Each round appends a record to every stream but the idle one, and each stream keeps its last
/// few.
#[test]
fn an_idle_stream_does_not_stop_space_from_being_freed() {
    run(async {
        let mut disk = MemoryDisk::new();
        let mut streams = start(&disk).await.0;
        let idle = StreamId(64);
        streams.write(&[append(64, 3, &["all that it ever has"])]).await.unwrap();
        let mut most = 0;
        let mut copied = 0;
        for n in 0..3000 {
            let record = Bytes::from(vec![n as u8; 40]);
            let ops = (0..64).flat_map(|stream| {
                let stream = StreamId(stream);
                let append =
                    StreamOp::Append { stream, first: Index(n), records: vec![record.clone()] };
                [append, StreamOp::Purge { stream, before: Index(n.saturating_sub(4)) }]
            });
            for answer in streams.write(&ops.collect::<Vec<_>>()).await.unwrap() {
                answer.unwrap();
            }
            most = most.max(disk.used_bytes());
            if n % 1000 == 999 {
                copied += streams.reader().usage().copied_records;
                disk.crash(n);
                disk = disk.reopen();
                drop(streams);
                let recovered;
                (streams, recovered) = start(&disk).await;
                assert!(recovered.damaged.is_empty());
            }
        }
        // The live records of 64 streams take 28 KiB, and two segments with tables are always kept.
        assert!(most < 9 * SEGMENT, "{most} bytes");
        let found = streams.reader().read(idle, Index(3)..Index(4), 100).await.unwrap();
        assert_eq!(found, [(Index(3), Bytes::from_static(b"all that it ever has"))]);
        assert!(copied > 100, "{copied}");
    });
}

#[test]
fn dead_records_are_freed_before_their_segment_is_full() {
    run(async {
        let disk = MemoryDisk::new();
        let options = Options { segment_bytes: 64 << 20, max_bytes: 4 << 30, ..OPTIONS };
        let files = Arc::new(disk.clone());
        let (mut streams, _) = Streams::open(files, "log", options).await.unwrap();
        let record = Bytes::from(vec![7; 1 << 20]);
        let mut most = 0;
        for n in 0..20 {
            let stream = StreamId(1);
            let first = Index(n);
            let append = StreamOp::Append { stream, first, records: vec![record.clone()] };
            streams.write(&[append]).await.unwrap().remove(0).unwrap();
            streams.write(&[purge(1, n + 1)]).await.unwrap().remove(0).unwrap();
            most = most.max(disk.used_bytes());
        }
        assert!(most < 5 << 20, "{most} bytes");
        let more = StreamOp::Append {
            stream: StreamId(2),
            first: Index(0),
            records: vec![record.clone()],
        };
        streams.write(&[more]).await.unwrap().remove(0).unwrap();
        streams.compact().await.unwrap();
        assert!(disk.used_bytes() > 1 << 20, "what is live stays");
        streams.write(&[purge(2, 1)]).await.unwrap().remove(0).unwrap();
        streams.compact().await.unwrap();
        assert!(disk.used_bytes() < 1 << 10, "{} bytes", disk.used_bytes());
        disk.crash(1);
        let files = Arc::new(disk.reopen());
        let (streams, recovered) = Streams::open(files, "log", options).await.unwrap();
        assert_eq!(recovered.damaged, []);
        assert_eq!(streams.reader().bounds(StreamId(1)), Some(Index(20)..Index(20)));
        assert_eq!(streams.reader().bounds(StreamId(2)), Some(Index(1)..Index(1)));
    });
}

#[test]
fn a_full_log_refuses_appends_and_goes_on_once_something_is_purged() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = start(&disk).await.0;
        let record = "x".repeat(1000);
        let mut next = 0;
        let full = loop {
            let answer = streams.write(&[append(1, next, &[&record])]).await.unwrap().remove(0);
            match answer {
                Ok(()) => next += 1,
                Err(error) => break error,
            }
        };
        assert!(matches!(full, StreamError::Full { .. }) && full.is_retryable(), "{full}");
        // The log is filled up to the reserved space, apart from the headers of the records.
        assert!(next * 1000 > OPTIONS.append_limit() * 9 / 10, "{next} records");
        assert!(!streams.is_copying_due(), "there is nothing to gain");

        // Metadata can still be written.
        for n in 0..200 {
            let answers = streams.write(&[put(1, 0, &format!("vote {n}"))]).await.unwrap();
            for answer in answers {
                answer.unwrap();
            }
            let again = streams.write(&[append(1, next, &[&record])]).await.unwrap().remove(0);
            assert!(matches!(again, Err(StreamError::Full { .. })));
        }
        // Purge half of the records, so that appends have space again.
        let purged = streams.write(&[purge(1, next / 2)]).await.unwrap().remove(0);
        purged.unwrap();
        for _ in 0..next / 3 {
            let answers = streams.write(&[append(1, next, &[&record])]).await.unwrap();
            for answer in answers {
                answer.unwrap();
            }
            next += 1;
            assert!(disk.used_bytes() <= OPTIONS.max_bytes);
        }
        drop(streams);
        let (streams, _) = start(&disk).await;
        let bounds = streams.reader().bounds(StreamId(1)).unwrap();
        assert_eq!(bounds.end, Index(next));
    });
}

/// Metadata alone fills the reserved space. It can still be written for ever, because old values
/// are dead and are freed.
#[test]
fn metadata_can_always_be_written_to_a_full_log() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = start(&disk).await.0;
        let record = "x".repeat(1000);
        let mut next = 0;
        while streams.write(&[append(1, next, &[&record])]).await.unwrap()[0].is_ok() {
            next += 1;
        }
        for n in 0..6000 {
            let answers = streams.write(&[put(1, 0, &format!("vote {n}"))]).await.unwrap();
            for answer in answers {
                answer.unwrap();
            }
            while streams.is_copying_due() {
                streams.copy().await.unwrap();
            }
            assert!(disk.used_bytes() <= OPTIONS.max_bytes);
        }
    });
}

/// Old live records take three quarters of the space for appends, while another stream keeps
/// writing and purging.
#[test]
fn a_stream_can_write_beside_one_with_many_old_records() {
    for seed in 0..3 {
        run(async {
            let mut rng = StdRng::seed_from_u64(seed);
            let disk = MemoryDisk::new();
            let mut streams = start(&disk).await.0;
            let record = "x".repeat(500);
            let mut lagging = 0;
            while streams.reader().usage().live_bytes < OPTIONS.append_limit() / 4 * 3 {
                streams.write(&[append(1, lagging, &[&record])]).await.unwrap()[0].clone().unwrap();
                lagging += 1;
            }
            let mut next = 0;
            let mut refused = 0;
            while next < 4000 {
                let long = "y".repeat(rng.gen_range(0..1500));
                let ops = [append(2, next, &[&long]), purge(2, next)];
                match streams.write(&ops).await.unwrap().remove(0) {
                    Ok(()) => next += 1,
                    Err(error) => {
                        assert!(matches!(error, StreamError::Full { .. }), "{error}");
                        refused += 1;
                        assert!(refused < 4000, "stuck at {next}");
                    }
                }
                assert!(disk.used_bytes() <= OPTIONS.max_bytes, "at {next}");
            }
            let reader = streams.reader();
            let found = reader.read(StreamId(1), Index(0)..Index(lagging), usize::MAX).await;
            assert_eq!(found.unwrap().len() as u64, lagging);
        });
    }
}

#[test]
fn copying_ends_when_there_are_no_operations() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = open(&disk).await.unwrap().0;
        let long = "z".repeat(300);
        for stream in 0..8 {
            streams.write(&[append(stream, 0, &["lags"])]).await.unwrap();
        }
        for n in 0..30 {
            streams.write(&[append(9, n, &[&long])]).await.unwrap();
        }
        streams.write(&[purge(9, 30)]).await.unwrap();
        let mut steps = 0;
        while streams.is_copying_due() {
            streams.copy().await.unwrap();
            steps += 1;
            assert!(steps < 100);
        }
        assert!(streams.reader().usage().copied_records > 0);
        assert_eq!(disk.used_bytes(), streams.reader().usage().bytes);
        assert!(disk.used_bytes() < 5 * 2000, "{}", disk.used_bytes());
    });
}

#[test]
fn a_purge_is_written_although_the_disk_has_no_space_for_copies() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = start(&disk).await.0;
        let record = "x".repeat(3 << 10);
        streams.write(&[append(1, 0, &[&record])]).await.unwrap();
        for n in 0..30 {
            streams.write(&[append(2, n, &[&record])]).await.unwrap();
        }
        streams.write(&[purge(2, 30)]).await.unwrap();
        assert!(streams.is_copying_due());
        let full_bytes = disk.used_bytes();
        disk.set_capacity(Some(full_bytes + 1024));
        streams.write(&[purge(1, 1)]).await.unwrap().remove(0).unwrap();
        assert!(disk.used_bytes() < full_bytes / 2);
    });
}
