//! The setting `memory`: how much memory a node may use in total.

use std::fmt;
use std::str::FromStr;

use serde::de::{Deserialize, Deserializer, Error, Unexpected, Visitor};

use crate::Size;
use crate::checks::Checks;
use crate::size::InvalidSize;
use crate::yaml::{ToYaml, YamlWriter};

/// The least memory that a node plans with, however little its machine has.
const MIN_MEMORY: Size = Size::mib(128);
const MAX_MEMORY: Size = Size::gib(16 << 10);
/// The percentage that a node takes of the memory of a machine or container of its own. The rest is
/// for the kernel.
const DEDICATED_PERCENT: u64 = 90;
/// The percentage that an edge takes of the memory of a machine on which applications may run too.
const SHARED_PERCENT: u64 = 25;
/// The most memory that an edge takes of a machine on which applications may run too.
const MAX_SHARED_MEMORY: Size = Size::gib(2);

const EXPECTED: &str = "auto, a size such as 8GiB, or a percentage such as 50%";

/// The memory that a node may use in total.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    Auto,
    Size(Size),
    /// A percentage of [`Machine::available_bytes`].
    Percent(u64),
}

/// The resources of the machine or container in which a node runs.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    pub memory_bytes: u64,
    /// The limit of the process's control group, if it is below the machine's memory.
    pub cgroup_limit_bytes: Option<u64>,
    /// The number of CPUs that the process may use.
    pub cpus: usize,
    /// The number of files and sockets that the process may have open.
    pub open_files: usize,
}

/// The role of a node, which decides how its memory is divided. `tributary dev` is a core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Core,
    Edge,
}

impl Memory {
    pub(super) fn bytes(self, role: Role, machine: Machine) -> usize {
        let share = |percent| Size::bytes(machine.available_bytes().saturating_mul(percent) / 100);
        let may_share_machine = role == Role::Edge && machine.cgroup_limit_bytes.is_none();
        let size = match self {
            Memory::Size(size) => size,
            Memory::Percent(percent) => share(percent),
            Memory::Auto if may_share_machine => share(SHARED_PERCENT).min(MAX_SHARED_MEMORY),
            Memory::Auto => share(DEDICATED_PERCENT),
        };
        size.clamp(MIN_MEMORY, MAX_MEMORY).in_memory()
    }

    pub(crate) fn check(self, field: &str, checks: &mut Checks) {
        match self {
            Memory::Size(size) => checks.within(field, size, MIN_MEMORY..=MAX_MEMORY),
            Memory::Auto | Memory::Percent(1..=100) => {}
            Memory::Percent(_) => checks.invalid(field, self, "from 1% to 100%"),
        }
    }
}

impl Machine {
    /// The memory beyond which the kernel ends the process.
    pub fn available_bytes(self) -> u64 {
        self.cgroup_limit_bytes.unwrap_or(self.memory_bytes)
    }
}

impl FromStr for Memory {
    type Err = InvalidSize;

    fn from_str(text: &str) -> Result<Self, InvalidSize> {
        if text == "auto" {
            Ok(Memory::Auto)
        } else if let Some(percent) = text.strip_suffix('%') {
            percent.parse().map(Memory::Percent).map_err(|_| InvalidSize)
        } else {
            text.parse().map(Memory::Size)
        }
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Memory::Auto => f.write_str("auto"),
            Memory::Size(size) => write!(f, "{size}"),
            Memory::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

impl ToYaml for Memory {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(self);
    }
}

impl<'de> Deserialize<'de> for Memory {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Memory;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(EXPECTED)
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Memory, E> {
                text.parse().map_err(|InvalidSize| E::invalid_value(Unexpected::Str(text), &self))
            }
        }
        deserializer.deserialize_str(Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_follows_the_container_or_the_machine() {
        for (text, machine_mib, cgroup_mib, core_mib, edge_mib) in [
            ("auto", 4000, None, 3600, 1000),
            ("auto", 64_000, None, 57_600, 2048),
            ("auto", 64_000, Some(4000), 3600, 3600),
            ("auto", 64_000, Some(0), 128, 128),
            ("50%", 64_000, None, 32_000, 32_000),
            ("50%", 64_000, Some(4000), 2000, 2000),
            ("3GiB", 64_000, Some(4000), 3072, 3072),
        ] {
            let memory: Memory = text.parse().unwrap();
            assert_eq!(memory.to_string(), text);
            let machine = Machine {
                memory_bytes: machine_mib << 20,
                cgroup_limit_bytes: cgroup_mib.map(|mib: u64| mib << 20),
                cpus: 2,
                open_files: usize::MAX,
            };
            let found = [Role::Core, Role::Edge].map(|role| memory.bytes(role, machine) >> 20);
            assert_eq!(found, [core_mib, edge_mib], "{text} {machine:?}");
        }
    }
}
