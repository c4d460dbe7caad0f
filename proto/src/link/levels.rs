//! Format levels, which let builds of two releases work in one cluster.
//!
//! A new command, encoding or request gets the next level, and is used only once the cluster has that level.

use std::fmt;

use crate::generated::link::v1::Levels;

impl Levels {
    /// The levels of this build.
    pub const SUPPORTED: Levels = Levels { oldest: 1, newest: 2 };
    /// The level from which an edge sends the watermarks of all shards in one request.
    pub const BUNDLED_WATERMARKS: u32 = 2;

    /// Checks that a node with these levels can work in a cluster of `level`. The error says what to do.
    pub fn check(self, node: &str, level: u32) -> Result<(), String> {
        let (fault, advice) = if level > self.newest {
            ("old", "run the release that the cores of the cluster run")
        } else if level < self.oldest {
            ("new", "upgrade by one release at a time, each with 'tributary ctl upgrade finish'")
        } else {
            return Ok(());
        };
        Err(format!(
            "the build of {node} is too {fault}: it reads {self}, and the cluster uses level {level}: {advice}"
        ))
    }
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "format level {}", self.newest)
        } else {
            write!(f, "format levels {} to {}", self.oldest, self.newest)
        }
    }
}
