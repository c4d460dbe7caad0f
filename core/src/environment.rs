//! The interfaces through which a core uses its environment.

use std::sync::Arc;

use futures::future::BoxFuture;
use tributary_backup::Bucket;
use tributary_disk::Disk;
use tributary_identity::NodeIdentity;
use tributary_link::quinn::Endpoint;
use tributary_link::{LinkService, ProtocolErrors, RequestMemory, TcpConnections};
use tributary_runtime::{Clock, ClusterClock};

pub struct Environment {
    /// The data folder, which the caller has locked.
    pub disk: Arc<dyn Disk>,
    /// The clock of the core, which the core sets to the cluster time.
    pub clock: Arc<ClusterClock>,
    /// The node's certificates and keys. With `None`, the core has no CA, no operator key and no
    /// link.
    pub identity: Option<Arc<NodeIdentity>>,
    /// The port on which the core talks to other nodes. With `None`, it is a cluster of its own.
    pub link: Option<LinkPort>,
    /// The bucket to which the core uploads, and from which it rebuilds shards.
    pub backup: Option<Bucket>,
    /// The bucket that the data folder was prepared from, if the core is to restore a cluster.
    pub restore_from: Option<Bucket>,
    /// Runs the reads of this core's shards for the queries of other cores.
    pub query_executor: Executor,
    pub rule_executor: Executor,
}

/// The UDP port on which a core talks to other nodes.
pub struct LinkPort {
    pub endpoint: Endpoint,
    /// The connections of the edges that use TCP instead.
    pub tcp: TcpConnections,
    pub memory: RequestMemory,
    pub protocol_errors: ProtocolErrors,
    /// Wraps the service that serves other nodes. The simulator sees all requests and responses in
    /// this way.
    pub middleware: Box<dyn FnOnce(Service) -> Service + Send>,
}

type Service = Arc<dyn LinkService>;

/// A function that wraps a future so that it runs on other threads, if there are any. Dropping the
/// returned future cancels the work.
pub type Executor = Arc<dyn Fn(BoxFuture<'static, ()>) -> BoxFuture<'static, ()> + Send + Sync>;

impl Environment {
    /// An environment without an identity, a link or threads of its own.
    pub fn new(disk: impl Disk, clock: Arc<dyn Clock>) -> Self {
        let inline: Executor = Arc::new(|work| work);
        Environment {
            disk: Arc::new(disk),
            clock: ClusterClock::new(clock),
            identity: None,
            link: None,
            backup: None,
            restore_from: None,
            query_executor: inline.clone(),
            rule_executor: inline,
        }
    }
}
