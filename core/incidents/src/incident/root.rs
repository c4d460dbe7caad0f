//! The root of a change: the service or the calls in which it arises.

use tributary_model::PeerKind;
use tributary_reader::Node;

use crate::change::ChangeKind;
use crate::subject::Target;

/// The root cause of a change: the service or the calls in which it arises, and the kind of change
/// there. Calls with the kind `Traffic` mean that the caller makes more of them, so the caller is
/// at fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Root {
    pub(crate) target: Target,
    pub(crate) kind: ChangeKind,
}

impl Root {
    /// The service, database, queue, model or host that is at fault.
    pub(crate) fn name(&self) -> &str {
        self.node().map_or(self.target.service(), |node| &node.name)
    }

    pub(crate) fn node_kind(&self) -> PeerKind {
        self.node().map_or(PeerKind::Service, |node| node.kind)
    }

    /// The service that is at fault. If a database, queue, model or host is at fault, this is the
    /// service whose spans record the calls.
    pub(crate) fn service(&self) -> &str {
        if self.node_kind() == PeerKind::Service { self.name() } else { self.target.service() }
    }

    /// The sort key that picks which of several root causes describes an incident: the lowest wins.
    /// A change in a service's own spans says more than one that its callers see.
    pub(crate) fn rank(&self) -> (u8, ChangeKind) {
        match (&self.target, self.kind) {
            (Target::Calls { .. }, ChangeKind::Traffic) => (0, self.kind),
            (Target::Service(_), ChangeKind::Traffic) => (3, self.kind),
            (Target::Service(_), _) => (1, self.kind),
            (Target::Calls { .. }, _) => (2, self.kind),
        }
    }

    fn node(&self) -> Option<&Node> {
        match &self.target {
            Target::Service(_) => None,
            Target::Calls { caller, .. } if self.kind == ChangeKind::Traffic => Some(caller),
            Target::Calls { callee, .. } => Some(callee),
        }
    }
}
