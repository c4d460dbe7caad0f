//! Runs one seed, from an empty world to a verdict.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_time::Millis;

use crate::clock::now;
use crate::plan::{Fault, Plan};
use crate::scale::Scale;
use crate::scripts::Script;
use crate::trace::Trace;
use crate::{alerts, coverage, entropy, scenario};

/// The limit on the simulated time of a simulation. One that takes longer is stuck.
const LONGEST: Duration = Duration::from_secs(1200);

/// What to simulate: the random scenario of a plan, a fixed script, or the measurement of a large
/// cluster.
pub enum Simulation {
    Scenario(Box<Plan>),
    Script(&'static Script),
    Scale(Scale),
}

/// Executes one simulation in this process, and returns whether all invariants have held. Each line
/// of the output begins with a word that says what it is: `timeline`, `reached`, `scale`,
/// `simulated`, `trace` or `violated`. `print` adds all events.
pub fn run(seed: u64, simulation: Simulation, print: bool) -> bool {
    entropy::install();
    on_a_fresh_thread(move || {
        let mut world = madsim::runtime::Runtime::with_seed_and_config(seed, Default::default());
        let extra = match &simulation {
            Simulation::Scenario(plan) if plan.before_midnight_s > 0 => {
                world.block_on(skip_to_before_midnight(plan.before_midnight_s))
            }
            Simulation::Script(script) => (script.plan)().duration,
            _ => Duration::ZERO,
        };
        let has_alerts =
            matches!(&simulation, Simulation::Scenario(plan) if plan.has(Fault::Alerts));
        world.set_time_limit(extra + if has_alerts { alerts::LONGEST } else { LONGEST });
        let is_good = world.block_on(async move {
            coverage::install();
            let trace = Trace::new(print);
            let began = Instant::now();
            let verdict = match simulation {
                Simulation::Scenario(plan) if has_alerts => {
                    Box::pin(alerts::run(*plan, trace.clone())).await
                }
                Simulation::Scenario(plan) => Box::pin(scenario::run(*plan, trace.clone())).await,
                Simulation::Scale(scale) => Box::pin(scale.measure(trace.clone())).await,
                Simulation::Script(script) => Box::pin(script.run(trace.clone())).await,
            };
            println!(
                "simulated {}\ntrace {:016x} {:?}",
                began.elapsed().as_secs(),
                trace.digest(),
                began.elapsed()
            );
            verdict.inspect_err(|violation| println!("violated {violation}")).is_ok()
        });
        // The nodes still run, and need not be taken down.
        std::mem::forget(world);
        is_good
    })
}

/// Sleeps until `seconds` before the next midnight UTC, and returns the simulated time that has
/// passed.
async fn skip_to_before_midnight(seconds: u64) -> Duration {
    let lead = Millis::from_secs(seconds as i64);
    let earliest = now() + lead;
    let skipped = (earliest.ceil(Millis::DAY) - earliest).to_duration();
    sleep(skipped).await;
    skipped
}

/// Calls `work` on a new thread, which makes tokio's random choices follow from the seed.
///
/// tokio's `select!` and its channels use a thread-local generator, seeded by the keys of the
/// standard library's hash maps and a counter of the process. The simulator gives those keys to a
/// thread that has made no hash map yet. The counter must be new too, and the simulation must not
/// be inside a tokio runtime: its `yield_now` would wait for that runtime's next turn.
fn on_a_fresh_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let ended = std::thread::Builder::new().name("world".into()).stack_size(32 << 20).spawn(work);
    let ended = ended.expect("a thread can be had").join();
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
