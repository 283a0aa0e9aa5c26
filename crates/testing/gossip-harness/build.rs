//! Compiles the library that the `power-loss` nemesis preloads into the programs under test.

use std::error::Error;
use std::path::PathBuf;

const SOURCE: &str = "src/faults/power_loss/preload.c";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={SOURCE}");
    let library = PathBuf::from(std::env::var("OUT_DIR")?).join("preload.so");
    if std::env::var("CARGO_CFG_TARGET_OS")? != "linux" {
        // Write an empty file. The nemesis then reports that the library was not loaded.
        return Ok(std::fs::write(library, "")?);
    }
    let compiler = cc::Build::new().warnings(true).extra_warnings(true).try_get_compiler()?;
    let status = compiler.to_command().args(["-shared", SOURCE, "-o"]).arg(&library).status()?;
    if status.success() { Ok(()) } else { Err(format!("compiling {SOURCE}: {status}").into()) }
}
