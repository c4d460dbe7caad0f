//! The metrics of a fleet of machines, like those of a node exporter, as remote write requests.
//!
//! Each machine has 1,000 series. The scrapes of the machines are spread evenly over the interval,
//! and a request has those of ten machines, which is the size of vmagent's requests.

use clap::{Args, value_parser};

use crate::Rng;
use crate::protobuf::{field, label, sample};

const MACHINES_PER_REQUEST: u64 = 10;
const MODES: [&str; 8] = ["idle", "iowait", "irq", "nice", "softirq", "steal", "system", "user"];

#[derive(Args, Clone, Copy)]
pub struct Fleet {
    /// The number of requests in which all machines are scraped once. Each has 10,000 series
    #[arg(long, value_parser = value_parser!(u64).range(1..=10_000))]
    pub requests: u64,
    /// The seconds between two scrapes of a machine
    #[arg(long, value_parser = value_parser!(u64).range(1..=3600))]
    pub interval: u64,
    /// How often each machine is scraped
    #[arg(long)]
    pub scrapes: u64,
    /// The time of the first scrape, in seconds since 1970
    #[arg(long)]
    pub from: u32,
}

/// An iterator over the remote write requests of a fleet, in the order of time and compressed with
/// snappy.
pub struct Scrapes {
    fleet: Fleet,
    series: Vec<Series>,
    /// The latest value of each series of each machine.
    values: Vec<f64>,
    rng: Rng,
    next_request: u64,
}

/// A series that every machine has.
struct Series {
    /// The encoded labels whose names are sorted before `instance`.
    before: Vec<u8>,
    /// The encoded labels whose names are sorted after `job`.
    after: Vec<u8>,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Constant,
    Counter,
    /// A counter of seconds, with two decimals.
    Seconds,
    /// A number of bytes that moves by whole pages.
    Gauge,
    /// A duration with nine decimals that is independent of the last one.
    Noise,
}

impl Scrapes {
    pub fn new(fleet: Fleet) -> Self {
        let series = series_of_a_machine();
        let mut rng = Rng::new(1);
        let count = (fleet.requests * MACHINES_PER_REQUEST) as usize * series.len();
        let values: Vec<_> = (0..count).map(|_| rng.below(1 << 30) as f64).collect();
        Scrapes { fleet, series, values, rng, next_request: 0 }
    }

    fn scrape(&mut self, machine: u64, time_ms: i64, message: &mut Vec<u8>) {
        let instance = format!("machine-{machine}:9100");
        let target = [label("instance", instance), label("job", "node")].concat();
        let values = &mut self.values[machine as usize * self.series.len()..];
        let mut encoded = Vec::new();
        for (series, value) in self.series.iter().zip(values) {
            *value = series.kind.next(*value, &mut self.rng);
            encoded.clear();
            for labels in [&series.before, &target, &series.after] {
                encoded.extend_from_slice(labels);
            }
            encoded.extend(sample(*value, time_ms));
            message.extend(field(1, &encoded));
        }
    }
}

impl Iterator for Scrapes {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let Fleet { requests, interval, scrapes, from } = self.fleet;
        let round = self.next_request / requests;
        if round == scrapes {
            return None;
        }
        let first = self.next_request % requests * MACHINES_PER_REQUEST;
        self.next_request += 1;
        let round_ms = (u64::from(from) + round * interval) * 1000;
        let mut message = Vec::new();
        for machine in first..first + MACHINES_PER_REQUEST {
            let offset_ms = machine * interval * 1000 / (requests * MACHINES_PER_REQUEST);
            self.scrape(machine, (round_ms + offset_ms) as i64, &mut message);
        }
        let packed = snap::raw::Encoder::new().compress_vec(&message);
        Some(packed.expect("a request is far below snappy's limit of 4 GiB"))
    }
}

impl Series {
    fn new(name: &str, labels: &[(&str, &str)], kind: Kind) -> Self {
        let mut series = Series { before: label("__name__", name), after: Vec::new(), kind };
        for (name, value) in labels {
            let side = if *name < "instance" { &mut series.before } else { &mut series.after };
            side.extend(label(name, value));
        }
        series
    }
}

impl Kind {
    fn next(self, last: f64, rng: &mut Rng) -> f64 {
        match self {
            Kind::Constant => last,
            Kind::Counter => last + rng.below(1000) as f64,
            Kind::Seconds => ((last * 100.0).round() + rng.below(100) as f64) / 100.0,
            Kind::Gauge => (last + 4096.0 * (rng.below(65) as f64 - 32.0)).abs(),
            Kind::Noise => rng.below(1_000_000) as f64 / 1e9,
        }
    }
}

/// Returns the 1,000 series that every machine has. As on a real machine, more than half of them
/// never change.
fn series_of_a_machine() -> Vec<Series> {
    let mut series = Vec::new();
    let mut add = |name: &str, labels: &[(&str, &str)], kind| {
        series.push(Series::new(name, labels, kind));
    };
    let every_other = |number: u32, kind| [kind, Kind::Constant][number as usize % 2];
    for cpu in (0..8).map(|number: u32| number.to_string()) {
        for mode in MODES {
            add("node_cpu_seconds_total", &[("cpu", &cpu), ("mode", mode)], Kind::Seconds);
        }
    }
    for (subsystem, metrics, device) in [("disk", 16, "nvme"), ("network", 32, "eth")] {
        for metric in 0..metrics {
            let name = format!("node_{subsystem}_statistic_{metric}_total");
            for number in 0..6 {
                let device = format!("{device}{number}");
                add(&name, &[("device", &device)], every_other(metric, Kind::Counter));
            }
        }
    }
    for metric in 0..8 {
        let name = format!("node_filesystem_statistic_{metric}_bytes");
        for number in 0..12 {
            let device = format!("/dev/nvme0n1p{number}");
            let folder = format!("/var/lib/volumes/data-{number}");
            let labels = [("device", &*device), ("fstype", "ext4"), ("mountpoint", &*folder)];
            add(&name, &labels, every_other(metric, Kind::Gauge));
        }
    }
    for metric in 0..60 {
        add(&format!("node_memory_statistic_{metric}_bytes"), &[], Kind::Gauge);
    }
    for metric in 0..120 {
        add(&format!("node_netstat_statistic_{metric}"), &[], every_other(metric, Kind::Counter));
    }
    for number in 0..50 {
        let collector = format!("collector-{number}");
        add("node_scrape_collector_duration_seconds", &[("collector", &collector)], Kind::Noise);
    }
    for number in 0..161 {
        let unit = format!("unit-{number}.service");
        for state in ["active", "failed"] {
            add("node_systemd_unit_state", &[("name", &unit), ("state", state)], Kind::Constant);
        }
    }
    series
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::series::remote_write::tests::received;

    #[test]
    fn every_series_has_one_sample_in_each_interval() {
        let received =
            received(Scrapes::new(Fleet { requests: 2, interval: 5, scrapes: 2, from: 100 }));
        assert_eq!(received.len(), 20_000);
        for (labels, points) in &received {
            let times: Vec<_> = points.keys().copied().collect();
            assert!((100_000..105_000).contains(&times[0]), "{labels}");
            assert_eq!(times, [times[0], times[0] + 5000], "{labels}");
            assert!(!labels.contains("_total") || points.values().is_sorted(), "{labels}");
        }
    }
}
