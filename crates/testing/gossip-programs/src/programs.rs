//! Finds the workspace's programs. Cargo builds only those of the test's own package, so others are built on demand.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Cargo sets these for a running test. Some build scripts watch them, so passing them on would rebuild dependencies.
const PACKAGE_VARIABLES: [&str; 3] = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];

/// The path of an up-to-date build of this program. Under a `cargo test` of the whole workspace, nothing is compiled.
///
/// # Panics
/// The workspace has no such program, or it does not compile.
pub fn path(name: &str) -> PathBuf {
    static BUILT: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    if let Some(own) = env::var_os(format!("CARGO_BIN_EXE_{name}")) {
        return own.into();
    }
    // After a failed build, each test reports the compiler's error instead of a poisoned lock.
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    built.entry(name.to_owned()).or_insert_with(|| build("--bin", name)).clone()
}

/// Like [`path`], for an example.
pub fn example(name: &str) -> PathBuf {
    build("--example", name)
}

/// A command that does not inherit the user's `GOSSIP_*` variables.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in env::vars_os() {
        if variable.as_encoded_bytes().starts_with(b"GOSSIP_") {
            command.env_remove(variable);
        }
    }
    command
}

/// An [`isolated`] command for a program of the workspace.
pub fn command(name: &str) -> Command {
    isolated(path(name))
}

/// The same command, but with the default action for SIGHUP even if the tests run under `nohup`.
/// Set its standard streams afterwards.
pub fn outside_nohup(command: Command) -> Command {
    if !gossip_common::signals::is_ignored(nix::libc::SIGHUP) {
        return command;
    }
    let mut wrapper = isolated("env");
    wrapper.arg("--default-signal=HUP").arg(command.get_program()).args(command.get_args());
    wrapper.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(folder) = command.get_current_dir() {
        wrapper.current_dir(folder);
    }
    wrapper
}

fn build(kind: &str, name: &str) -> PathBuf {
    let mut cargo = cargo_build();
    let output = cargo.args([kind, name]).output().expect("cargo starts");
    assert!(output.status.success(), "building {name} failed:\n{}", String::from_utf8_lossy(&output.stderr));
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
    let mut programs = messages.filter_map(|message| message.ok()?["executable"].as_str().map(PathBuf::from));
    programs.next().unwrap_or_else(|| panic!("cargo reported no executable for {name}"))
}

/// `cargo build` with the profile and target directory of the running test, which is
/// `TARGET/PROFILE/build/PACKAGE/HASH/out/TEST`.
fn cargo_build() -> Command {
    let test = env::current_exe().expect("the test's own path");
    let folder = test.ancestors().nth(5).expect("the test is in a target directory");
    let profile = folder.file_name().expect("the test is in a profile's folder");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    // Selecting one package would change the features of its dependencies, and rebuild them.
    cargo.args(["build", "--locked", "--workspace", "--message-format=json-render-diagnostics"]);
    cargo.arg("--target-dir").arg(folder.parent().expect("the test is in a target directory"));
    if profile != "debug" {
        cargo.arg("--profile").arg(profile);
    }
    if cfg!(feature = "mutants") {
        cargo.arg("--features=mutants");
    }
    for (variable, _) in env::vars_os() {
        if PACKAGE_VARIABLES.iter().any(|prefix| variable.as_encoded_bytes().starts_with(prefix.as_bytes())) {
            cargo.env_remove(variable);
        }
    }
    cargo
}
