//! The hostile clients, in a process of their own.
//!
//! ```text
//! parent                      crowd
//!   │ starts it                 │ makes its bodies
//!   │ ◀──────── "ready" ────────┤
//!   ├───────────  "go" ───────▶ │ every kind at its rate
//!   ├───────────  "stop" ─────▶ │ hangs up on everything
//!   │ ◀─ the responses it got ──┤   … and again, until its input ends
//! ```

mod bodies;
mod frames;
mod groups;
mod handle;
mod heads;
mod least;
mod resets;
mod responses;
mod senders;
mod slow;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::io::{AsyncBufReadExt, BufReader, Lines, Stdin};
use tokio::task::JoinSet;

use self::bodies::Bodies;
pub(super) use self::handle::Crowd;
pub(super) use self::least::shortfalls;
pub(super) use self::responses::Counted;
pub(super) use self::responses::MOST_OPEN;
use self::responses::Responses;
use crate::abuse::Kind;
use crate::abuse::process;
use crate::load::Ports;

/// The options that the parent passes on the command line.
#[derive(Clone, Debug)]
pub struct CrowdOptions {
    pub kinds: Vec<Kind>,
    pub grpc_port: u16,
    pub http_port: u16,
    /// New groups a second.
    pub groups_rate: u64,
}

/// Runs the process of the hostile clients until its input ends.
pub async fn join(options: CrowdOptions) -> anyhow::Result<()> {
    process::allow_open_files()?;
    let bodies = Bodies::make(&options.kinds);
    let mut orders = BufReader::new(tokio::io::stdin()).lines();
    let next_group = Arc::new(AtomicU64::new(0));
    println!("ready");
    while next(&mut orders, "go").await? {
        let responses = Responses::default();
        let mut crowd = JoinSet::new();
        gather(&options, &bodies, &next_group, &responses, &mut crowd);
        let go_on = next(&mut orders, "stop").await?;
        crowd.shutdown().await;
        if !go_on {
            break;
        }
        println!("{}", responses.line());
    }
    Ok(())
}

/// Waits for the expected order. Returns false when the input ends.
async fn next(orders: &mut Lines<BufReader<Stdin>>, expected: &str) -> anyhow::Result<bool> {
    match orders.next_line().await? {
        Some(line) if line == expected => Ok(true),
        Some(line) => anyhow::bail!("{expected:?} was to come, and not {line:?}"),
        None => Ok(false),
    }
}

fn gather(
    options: &CrowdOptions,
    bodies: &Bodies,
    next_group: &Arc<AtomicU64>,
    responses: &Responses,
    crowd: &mut JoinSet<()>,
) {
    let ports = Ports { grpc: options.grpc_port, http: options.http_port };
    for kind in &options.kinds {
        let responses = responses.for_kind(*kind);
        match kind {
            Kind::Slow => slow::join(ports, &responses, crowd),
            Kind::Bombs => senders::join(ports, senders::BOMBS, &bodies.bombs, &responses, crowd),
            Kind::Deep => senders::join(ports, senders::DEEP, &bodies.deep, &responses, crowd),
            Kind::Wide => senders::join(ports, senders::WIDE, &bodies.wide, &responses, crowd),
            Kind::Heads => heads::join(ports, &responses, crowd),
            Kind::Resets => resets::join(ports, &responses, crowd),
            Kind::Groups => {
                groups::join(ports, options.groups_rate, next_group, &responses, crowd);
            }
        }
    }
}
