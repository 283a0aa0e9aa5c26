//! Compiles every file in `rules/` into the scanner. They are converted to JSON, which is much faster to parse.

#[path = "src/rules/keys.rs"]
mod keys;

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let folder = Path::new(&env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("rules");
    println!("cargo::rerun-if-changed={}", folder.display());
    let mut files: Vec<_> =
        fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    let mut list = String::from(
        "/// The name and JSON of each file, sorted by name.\npub(super) const FILES: &[(&str, &str)] = &[\n",
    );
    for file in &files {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let rules = fs::read_to_string(file)?.parse().map_err(|error| io::Error::other(format!("{name}: {error}")))?;
        let json = serde_json::to_string(&keys::lower_case_keys(toml::Value::Table(rules)))?;
        list.push_str(&format!("    ({name:?}, {json:?}),\n"));
    }
    list.push_str("];\n");
    fs::write(Path::new(&env::var_os("OUT_DIR").unwrap_or_default()).join("builtin.rs"), list)
}
