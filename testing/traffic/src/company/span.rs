//! A span of the company, with numbers in the place of its names.

/// The port on which all pods listen.
pub const PORT: u16 = 8080;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub instance: Instance,
    pub operation: u32,
    pub role: Role,
    pub has_failed: bool,
    pub end_ns: u64,
    pub duration_ns: u64,
    pub trace_id: [u8; 16],
    pub id: [u8; 8],
    pub parent_id: Option<[u8; 8]>,
}

/// A pod of one version of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instance {
    pub service: u32,
    pub version: u32,
    pub pod: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Client(Peer),
}

/// What a client span says about its callee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Peer {
    Service(u32),
    /// The span names its callee only by the address of this pod.
    Pod(Instance),
}

impl Instance {
    pub fn name(self) -> String {
        format!("{}-{}-{}", service_name(self.service), self.version, self.pod)
    }
}

pub fn service_name(service: u32) -> String {
    format!("svc-{service:03}")
}

pub fn operation_name(operation: u32) -> String {
    format!("GET /api/op-{operation}")
}

pub fn version_name(version: u32) -> String {
    format!("1.{version}")
}
