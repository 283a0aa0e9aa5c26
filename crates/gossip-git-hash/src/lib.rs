//! The git commit of the crate being compiled.
//!
//! A build script would rebuild its whole package after each commit. A macro affects only the binary that calls it.

use std::path::PathBuf;
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to the abbreviated commit, or to `""` if git is missing or the sources are not a checkout.
///
/// A new commit recompiles the calling crate, so that crate should be only a `main` function.
#[proc_macro]
pub fn checked_out(_input: TokenStream) -> TokenStream {
    let code = match head() {
        Some(commit) => format!("{{ {} {commit:?} }}", dependency_on_head().unwrap_or_default()),
        None => r#""""#.to_owned(),
    };
    code.parse().expect("the generated code is valid")
}

fn head() -> Option<String> {
    // The sources may have been unpacked inside an unrelated checkout.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    git(&["rev-parse", "--short=12", "HEAD"])
}

/// An item that makes cargo watch the reflog, which grows with each commit and checkout.
fn dependency_on_head() -> Option<String> {
    let log = package()?.join(git(&["rev-parse", "--git-path", "logs/HEAD"])?).canonicalize().ok()?;
    Some(format!("const _: &[u8] = include_bytes!({:?});", log.to_str()?))
}

fn package() -> Option<PathBuf> {
    std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from)
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).current_dir(package()?).output().ok()?;
    output.status.success().then_some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
