//! tikv/raft-rs as an adapter: `raft-rs-adapter [OPTION ...]`.
//!
//! `server.rs` calls the library, `disk.rs` has what survives a crash, and `words.rs` translates its messages and entries.

mod disk;
mod server;
mod words;

use kit::Library;

use server::{Adapter, Options};

const OPTIONS: [&str; 5] =
    ["--pre-vote", "--check-quorum", "--small-messages", "--step-down-on-removal", "--async-ready"];

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let Some(unknown) = arguments.iter().find(|argument| !OPTIONS.contains(&argument.as_str())) {
        eprintln!("{unknown} is not one of {}", OPTIONS.join(", "));
        std::process::exit(2);
    }
    let [pre_vote, check_quorum, small_messages, step_down_on_removal, async_ready] =
        OPTIONS.map(|option| arguments.iter().any(|argument| argument == option));
    let options = Options { pre_vote, check_quorum, small_messages, step_down_on_removal, async_ready };

    let mut can = vec!["run", "applied", "pre_vote", "batch", "change", "learners", "compact", "read", "transfer"];
    if check_quorum {
        can.extend(["check_quorum", "hears_leader"]);
    }
    if async_ready {
        can.push("pending_writes");
    }
    let name = arguments.iter().fold("raft-rs 0.7.0".to_string(), |name, option| name + ", " + &option[2..]);
    kit::serve(Library::new(&name, &can), |setup| Adapter::new(setup, options));
}
