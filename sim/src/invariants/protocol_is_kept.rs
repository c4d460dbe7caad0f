//! No node ever gets a response that the protocol does not allow.

use tributary_link::ProtocolErrors;

use super::{Violation, violated};

pub(super) fn check(errors: &ProtocolErrors) -> Result<(), Violation> {
    errors.first().map_or(Ok(()), |first| violated("the protocol is kept", first))
}
