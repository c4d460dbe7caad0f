//! The section `link`: the connections between nodes.

use crate::Size;
use crate::checks::Checks;
use crate::yaml::{choice, section};

section! {
    /// Connections between nodes, for `tributary core` and `tributary edge`.
    pub struct Link {
        /// The addresses of the cores, each with the UDP port of its link. Nodes learn them from
        /// the cluster, so this is only for an edge that reaches the cores under other addresses,
        /// and for cores that have all moved at once.
        pub cores: Vec<String> = Vec::new(),
        /// The address at which other nodes reach this core. Empty: its first host name, with the
        /// port of its link.
        pub advertise_address: String = String::new(),
        /// The failure domain of this core, such as an availability zone or a data centre. Each
        /// shard has its replicas in three zones, if there are that many, so cores that can fail
        /// together should have the same zone. If empty, the zone comes from --zone or from the
        /// core's token.
        pub zone: String = String::new(),
        /// How an edge reaches the cores. `auto` is QUIC, or TCP to their admin ports while UDP does
        /// not work.
        pub transport: LinkTransport = LinkTransport::Auto,
        /// The most bytes per second in which an edge sends its data, after compression. It keeps a
        /// backlog from filling a thin line. Zero is no limit.
        pub send_rate: Size = Size::mib(0),
    }
}

choice! {
    /// The transports that an edge may use.
    pub enum LinkTransport { Auto = "auto", Quic = "quic", Tcp = "tcp", }
}

impl Link {
    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.count("cores", self.cores.len(), 0..=64);
        for (at, address) in self.cores.iter().enumerate() {
            check_address(&format!("cores[{at}]"), address, checks);
        }
        if self.send_rate.get() > 0 {
            checks.within("send_rate", self.send_rate, Size::kib(4)..=Size::gib(100));
        }
        if !self.advertise_address.is_empty() {
            check_address("advertise_address", &self.advertise_address, checks);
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
