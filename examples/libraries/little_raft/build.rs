//! Finds the downloaded source of little_raft: its adapter includes a file to read private fields.

use serde_json::Value;
use std::{path::Path, process::Command};

fn main() {
    let output = Command::new(env!("CARGO")).args(["metadata", "--locked", "--format-version=1"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let package = metadata["packages"].as_array().unwrap().iter().find(|one| one["name"] == "little_raft").unwrap();
    let source = Path::new(package["manifest_path"].as_str().unwrap()).with_file_name("src/replica.rs");
    println!("cargo::rustc-env=LITTLE_RAFT_REPLICA={}", source.display());
    println!("cargo::rerun-if-changed=Cargo.lock");
}
