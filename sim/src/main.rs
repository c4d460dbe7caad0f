//! The simulator's command: it runs scenarios from many seeds. `make sim ARGS=--help` lists its
//! flags.

#[cfg(madsim)]
mod arguments;
#[cfg(madsim)]
mod job;
#[cfg(madsim)]
mod runner;

#[cfg(madsim)]
fn main() -> anyhow::Result<std::process::ExitCode> {
    let arguments = <arguments::Arguments as clap::Parser>::parse();
    let is_good = if let Some(scale) = arguments.scale() {
        tributary_sim::run(
            arguments.seed.unwrap_or(1),
            tributary_sim::Simulation::Scale(scale),
            false,
        )
    } else if let Some(seed) = arguments.seed {
        arguments.job(seed).run_here(arguments.print)
    } else {
        runner::run(&arguments)?
    };
    Ok(u8::from(!is_good).into())
}

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    eprintln!("the simulator is built with flags and a target folder of its own: make sim");
    std::process::ExitCode::FAILURE
}
