//! The programs that the parts `local` and `jepsen` test.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use gossip_check::report::stdout;
use sha2::{Digest, Sha256};

use crate::checkout::Checkout;
use crate::environment;
use crate::process;
use crate::settings::{BadInput, Part, Programs};

/// The folder of the programs of `make build`.
pub(crate) const BUILT: &str = "target/release";
/// The folder of an archive's programs. It is in the checkout, because the control container sees nothing else.
const UNPACKED: &str = "target/packaged";
/// In `environment.tsv`, this separates the name of an archive from its digest.
pub(crate) const BEFORE_DIGEST: &str = ", SHA-256 ";

const NAMES: [&str; 3] = ["gossip-worker", "gossipctl", "gossip-scan"];

fn has_cluster(parts: &[Part]) -> bool {
    parts.iter().any(|part| Part::WITH_CLUSTER.contains(part))
}

/// Unpacks the archive that the user named, if a part needs it.
pub(crate) fn unpack_named_archive(parts: &[Part], programs: &Programs) -> Result<()> {
    match programs {
        Programs::Archive(archive) if has_cluster(parts) => {
            ensure!(archive.is_file(), BadInput(format!("NIGHTLY_ARCHIVE={}: no such file", archive.display())));
            unpack(archive)
        }
        _ => Ok(()),
    }
}

/// Builds the remaining programs for those of the parts that run real nodes.
pub(crate) fn prepare(parts: &[Part], programs: &Programs) -> Result<()> {
    if has_cluster(parts) {
        if *programs == Programs::Dist {
            unpack_dist()?;
        }
        stdout::line(format_args!("testing the programs in {}", folder(programs)));
    }

    // Even with an archive, Jepsen plans and checks with the checkout's build.
    if has_cluster(parts) || parts.contains(&Part::JepsenMutants) {
        build("gossip-verify")?;
    }
    Ok(())
}

/// Unpacks the archive of `make dist`. It is built, unless it exists for this commit.
fn unpack_dist() -> Result<()> {
    let archive = dist_archive();
    if unpack(&archive).is_ok() {
        return Ok(());
    }
    let built = process::command("tools/dist").args(["--no-image", ARCH]).status().context("starting tools/dist")?;
    ensure!(built.success(), "tools/dist failed. To test {BUILT} instead, set NIGHTLY_ARCHIVE to an empty value");
    unpack(&archive)
}

/// Builds this program, and those that a cluster needs.
pub(crate) fn build(name: &str) -> Result<()> {
    let built = process::command("tools/programs").args(["build", "release", "--bin", name]).status();
    ensure!(built.context("starting tools/programs")?.success(), "{name} was not built");
    Ok(())
}

pub(crate) fn folder(programs: &Programs) -> &'static str {
    if *programs == Programs::Built { BUILT } else { UNPACKED }
}

/// The entries for `environment.tsv`: the origin of the programs, and the digest of each.
pub(crate) fn facts(programs: &Programs) -> Vec<(String, String)> {
    let origin = archive(programs).map_or(BUILT.into(), |archive| {
        format!("{}{BEFORE_DIGEST}{}", archive.file_name().unwrap_or_default().display(), digest(&archive))
    });
    let digests = NAMES.map(|name| (format!("SHA-256 of {name}"), digest(&Path::new(folder(programs)).join(name))));
    [(environment::PROGRAMS.into(), origin)].into_iter().chain(digests).collect()
}

fn dist_archive() -> PathBuf {
    let version = env!("CARGO_PKG_VERSION");
    format!("target/packages/gossip-rs-{version}-{ARCH}-linux.tar.gz").into()
}

fn archive(programs: &Programs) -> Option<PathBuf> {
    match programs {
        Programs::Built => None,
        Programs::Dist => Some(dist_archive()),
        Programs::Archive(path) => Some(path.clone()),
    }
}

fn unpack(archive: &Path) -> Result<()> {
    let shown = archive.display();
    process::remove(UNPACKED.as_ref())?;
    process::create_folder(UNPACKED.as_ref())?;
    let mut tar = process::command("tar");
    tar.args(["--extract", "--force-local", "--file"]).arg(archive);
    tar.args(["--directory", UNPACKED, "--strip-components=2", "--wildcards", "*/bin/*"]);
    process::output(&mut tar).with_context(|| format!("{shown} is not an archive from `make dist`"))?;

    let commit = format!("({:.12})", Checkout::read()?.commit);
    for name in NAMES {
        let version = process::output(process::command(&format!("{UNPACKED}/{name}")).arg("--version"));
        let version = version.with_context(|| format!("{shown} has no {name} that runs on this machine"))?;
        ensure!(version.contains(&commit), "{name} in {shown} was not built from this commit");
    }
    Ok(())
}

fn digest(file: &Path) -> String {
    fs::read(file).map_or_else(|_| "not found".into(), |bytes| hex::encode(Sha256::digest(bytes)))
}
