//! tikv/raft-rs as an adapter for lockstep: `raft-rs-adapter [OPTION ...]`.
//!
//! docs/guides/lockstep.md describes the protocol. `words.rs` translates the library's messages and entries. There is no
//! real time: only the requests `timeout` and `heartbeat` tick a server.

mod cluster;
mod server;
mod words;

use std::io::{self, BufRead, Write};

use cluster::{Cluster, Options};

fn main() -> io::Result<()> {
    let mut cluster = Cluster::new(options());
    let mut out = io::stdout().lock();
    for line in io::stdin().lock().lines() {
        let request = serde_json::from_str(&line?)?;
        writeln!(out, "{}", cluster.ask(&request))?;
        out.flush()?;
    }
    Ok(())
}

const NAMES: &str = "--pre-vote, --check-quorum, --compact, --small-messages";

fn options() -> Options {
    let mut options = Options::default();
    for argument in std::env::args().skip(1) {
        match argument.as_str() {
            "--pre-vote" => options.pre_vote = true,
            "--check-quorum" => options.check_quorum = true,
            "--compact" => options.compact = true,
            "--small-messages" => options.small_messages = true,
            _ => {
                eprintln!("{argument} is not one of {NAMES}");
                std::process::exit(2);
            }
        }
    }
    options
}
