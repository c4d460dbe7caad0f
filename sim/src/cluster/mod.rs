//! The nodes of the world.

mod admin_ports;
mod core;
mod cores;
mod destination;
mod destructive_faults;
mod edge;
mod lasting_fault;
mod machine;
mod observed_service;
mod operator;
mod site;
mod surroundings;

pub(crate) use cores::{Cores, named_token};
pub(crate) use destination::SimDestination;
pub(crate) use destructive_faults::DestructiveFaults;
pub(crate) use edge::{EdgeNode, GRACE, RunningEdge};
pub(crate) use lasting_fault::{Direction, LastingFault, Links};
pub(crate) use machine::{Exit, Machine, Outage};
pub(crate) use observed_service::STOLEN_EDGE;
pub(crate) use surroundings::RequestFilter;

pub(crate) use self::core::CoreNode;
