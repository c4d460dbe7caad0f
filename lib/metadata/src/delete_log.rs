//! The latest deletes of series, for the edges that keep a local copy (decision 0112).

use bytes::Bytes;

/// The most bytes that all deletes in the log may take. Most take about 200 each.
const MAX_BYTES: usize = 256 << 10;

/// The latest deletes of series, numbered in the order in which they were requested. The upper half
/// of a number is the generation of the cluster, since a restore begins a new log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteLog {
    /// The number of the oldest delete that is kept.
    pub(crate) first: u64,
    /// The deletes that are kept, oldest first, each encoded by `DeleteRequest::encode`.
    pub(crate) requests: Vec<Bytes>,
}

impl DeleteLog {
    pub(crate) fn new(generation: u16) -> Self {
        DeleteLog { first: u64::from(generation) << 32, requests: Vec::new() }
    }

    /// The number that the next delete gets.
    pub fn next(&self) -> u64 {
        self.first + self.requests.len() as u64
    }

    pub fn kept(&self) -> &[Bytes] {
        &self.requests
    }

    /// Returns the deletes from the sequence number `number` on, or `None` if some of them are no
    /// longer kept. A number beyond the end of the log gives an empty result: it comes from a core
    /// that has applied more.
    pub fn since(&self, number: u64) -> Option<&[Bytes]> {
        let number = number.clamp(self.first >> 32 << 32, self.next());
        self.requests.get(usize::try_from(number.checked_sub(self.first)?).ok()?..)
    }

    pub(crate) fn add(&mut self, request: Bytes) {
        self.requests.push(request);
        while self.requests.iter().map(Bytes::len).sum::<usize>() > MAX_BYTES {
            self.requests.remove(0);
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_learns_that_it_has_missed_deletes() {
        let mut log = DeleteLog::default();
        for _ in 0..3 {
            log.add(vec![0; MAX_BYTES / 2].into());
        }
        let found = [0, 1, 3, 4].map(|number| log.since(number).map(<[_]>::len));
        assert_eq!(found, [None, Some(2), Some(0), Some(0)]);

        let mut restored = DeleteLog::new(1);
        restored.add(Bytes::new());
        assert_eq!(restored.since(log.next()).map(<[_]>::len), Some(1));
    }
}
