//! The size of a company, and when its services are deployed.

use std::net::Ipv4Addr;

use clap::{Args, value_parser};

use super::span::Instance;

pub const DAY_S: u32 = 86_400;
/// The time between the deployments of one service and of the next. It spreads them over the day.
const DEPLOYMENT_SHIFT_S: u32 = 102_947;
/// The number of versions after which their names repeat.
const VERSIONS: u32 = 1000;
const REGIONS: [&str; 3] = ["eu", "us", "ap"];

#[derive(Args, Clone, Copy, Debug)]
pub struct Company {
    #[arg(long, value_parser = value_parser!(u32).range(1..=10_000))]
    pub services: u32,
    /// Operations of each service. Every fourth is a call to another service
    #[arg(long, value_parser = value_parser!(u32).range(1..=10_000))]
    pub operations: u32,
    /// Pods of each service
    #[arg(long, value_parser = value_parser!(u32).range(1..=100))]
    pub pods: u32,
    #[arg(long, value_parser = value_parser!(u32).range(1..=20_000))]
    pub spans_per_second: u32,
    /// Regions over which the pods of each service are spread: eu, us and ap
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=3))]
    pub regions: u32,
    /// All calls name their callee, and none goes to the address of a pod
    #[arg(long)]
    pub without_addresses: bool,
}

impl Company {
    /// The version that a service runs in a second since 1970. Each is deployed once a day.
    pub fn version(&self, service: u32, second: u32) -> u32 {
        let shift_s = service * DEPLOYMENT_SHIFT_S % (VERSIONS * DAY_S);
        (second + shift_s) / DAY_S % VERSIONS
    }

    /// The number of the region in which a pod runs.
    pub fn region(&self, instance: Instance) -> u32 {
        instance.pod % self.regions
    }

    /// The value of the label `region`. A company with one region has no such label.
    pub fn region_name(&self, region: u32) -> Option<&'static str> {
        (self.regions > 1).then(|| REGIONS[region as usize])
    }

    /// The address of a pod, in 10.0.0.0/8. The pods of each deployment get new addresses.
    pub fn address(&self, Instance { service, version, pod }: Instance) -> Ipv4Addr {
        let number = (version * self.services + service) * self.pods + pod;
        Ipv4Addr::from_bits((10 << 24) | (number % (1 << 24)))
    }
}

/// The version that a service ran at the same time of day, some days before it ran `version`.
pub fn earlier_version(version: u32, days: u32) -> u32 {
    (version + VERSIONS - days % VERSIONS) % VERSIONS
}
