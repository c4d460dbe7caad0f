//! The simulator's command: it runs scenarios from many seeds. `make sim ARGS=--help` lists its flags.

#[cfg(madsim)]
mod arguments;
#[cfg(madsim)]
mod minima;
#[cfg(madsim)]
mod runner;

#[cfg(madsim)]
fn main() -> anyhow::Result<std::process::ExitCode> {
    let arguments = <arguments::Arguments as clap::Parser>::parse();
    match arguments.one {
        Some(seed) => Ok(runner::one(seed, &arguments)),
        None => runner::many(&arguments),
    }
}

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    eprintln!(
        "the simulator is built with flags and a target folder of its own: make sim SEEDS=20"
    );
    std::process::ExitCode::FAILURE
}
