//! Tests of a single core on a disk in memory. Those of several cores are the scripts of the
//! simulator.

mod backup;
mod backup_site;
mod control;
mod ha_pairs;
mod one_member;
mod restores;
mod retention;
mod support;
