//! Cores with disks in memory and real links on loopback.

mod changes;
mod faults;
mod one_member;
mod support;
mod three_members;
