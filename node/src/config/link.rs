//! The section `link`: the connections between nodes.

use super::checks::Checks;
use super::yaml::{choice, section};

choice! {
    /// How a node finds out how fast it may send.
    pub enum CongestionControl { Bbr = "bbr", Cubic = "cubic", }
}

section! {
    /// Connections between nodes, for `tributary core` and `tributary edge`.
    pub struct Link {
        /// Folder with the node's certificate, as `tributary ctl ca issue` makes it.
        pub certificates: String = "certificates".into(),
        /// The cores to which an edge sends its counts, each with the UDP port of its link. It uses one at a time,
        /// which it picks by its own name, so that edges with the same list spread evenly.
        pub cores: Vec<String> = vec!["localhost:7443".into()],
        /// The cores that form a new cluster, each with the UDP port of its link; all of them have the same list. If one of them
        /// has a cluster already, a core with an empty folder joins it. Empty: the core begins as a cluster of its own.
        pub initial_members: Vec<String> = Vec::new(),
        /// The address at which the other cores reach this one. Empty: its entry in `initial_members`, or else the address on
        /// which it listens.
        pub address: String = String::new(),
        /// Where this core is, such as a data centre or a rack. Each shard has its replicas in three zones, if there are so
        /// many: what fails together should have the same zone.
        pub zone: String = String::new(),
        /// How the node finds out how fast it may send. `bbr` stays fast on long lines that lose packets. `cubic` slows down
        /// after each loss, as TCP usually does.
        pub congestion_control: CongestionControl = CongestionControl::Bbr,
    }
}

impl Link {
    pub(super) fn check(&self, checks: &mut Checks) {
        checks.count("cores", self.cores.len(), 1..=64);
        checks.count("initial_members", self.initial_members.len(), 0..=64);
        for (name, addresses) in
            [("cores", &self.cores), ("initial_members", &self.initial_members)]
        {
            for (at, address) in addresses.iter().enumerate() {
                check_address(&format!("{name}[{at}]"), address, checks);
            }
        }
        if !self.address.is_empty() {
            check_address("address", &self.address, checks);
        }
    }
}

fn check_address(field: &str, address: &str, checks: &mut Checks) {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none() || address.contains("://") {
        checks.invalid(
            field,
            format_args!("{address:?}"),
            "an address with a port, such as core-1.example.com:7443",
        );
    }
}
