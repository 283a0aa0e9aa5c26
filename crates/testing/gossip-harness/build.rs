//! Compiles the libraries that are preloaded into the programs under test, to inject faults.

use std::error::Error;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    compile("src/faults/power_loss/preload.c", "preload.so")?;
    compile("src/faults/hosts/preload.c", "hosts.so")
}

fn compile(source: &str, name: &str) -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={source}");
    let library = PathBuf::from(std::env::var("OUT_DIR")?).join(name);
    if std::env::var("CARGO_CFG_TARGET_OS")? != "linux" {
        // Write an empty file. The nemesis then reports that the library was not loaded.
        return Ok(std::fs::write(library, "")?);
    }
    let compiler = cc::Build::new().std("c23").warnings(true).extra_warnings(true).try_get_compiler()?;
    let status = compiler.to_command().args(["-shared", source, "-o"]).arg(&library).status()?;
    if status.success() { Ok(()) } else { Err(format!("compiling {source}: {status}").into()) }
}
