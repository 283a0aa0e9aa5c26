//! Shared code of the fuzz targets in `src/bin`.
//!
//! A target has two functions. `run` passes an input to a parser, and returns whether the parser accepted it. `seeds`
//! generates valid inputs to start from. A target repairs its format's checksums, so that a mutation reaches the code
//! behind them.

pub mod memory_database;
pub mod samples;

use std::io::Write;
use std::path::Path;
use std::sync::LazyLock;

use flate2::Compression;
use flate2::write::ZlibEncoder;
use tempfile::TempDir;

/// Defines a fuzz target from the functions `run` and `seeds`.
#[macro_export]
macro_rules! target {
    () => {
        libfuzzer_sys::fuzz_target!(init: $crate::start(run, seeds), |input: &[u8]| {
            run(input);
        });
    };
}

/// Writes the seeds to the folder `FUZZ_SEEDS`, if that is set.
///
/// # Panics
/// A seed is rejected, so the target would test little beyond its first check.
pub fn start(run: fn(&[u8]) -> bool, seeds: fn() -> Vec<Vec<u8>>) {
    // libfuzzer-sys aborts at every panic, but the scanner catches those of the PDF library.
    // An uncaught one still aborts.
    drop(std::panic::take_hook());
    let Some(folder) = std::env::var_os("FUZZ_SEEDS") else { return };
    let seeds = seeds();
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(Path::new(&folder).join(format!("seed-{number}")), seed).expect("FUZZ_SEEDS is a folder");
    }
    let rejected: Vec<usize> = (0..seeds.len()).filter(|number| !run(&seeds[*number])).collect();
    assert!(rejected.is_empty(), "the seeds {rejected:?} are rejected");
}

/// This process's folder for parsers that read files. `tools/fuzz` removes it.
pub fn scratch() -> &'static Path {
    static FOLDER: LazyLock<TempDir> = LazyLock::new(|| TempDir::new().expect("a temporary folder"));
    FOLDER.path()
}

const SEPARATOR: &[u8] = b"<|>";

/// Splits an input into parts whose lengths a mutation can change independently.
pub fn parts(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(input);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let end = bytes.windows(SEPARATOR.len()).position(|window| window == SEPARATOR);
        rest = end.map(|end| &bytes[end + SEPARATOR.len()..]);
        Some(&bytes[..end.unwrap_or(bytes.len())])
    })
}

/// The inverse of [`parts`].
pub fn join(parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    parts.iter().map(AsRef::as_ref).collect::<Vec<&[u8]>>().join(SEPARATOR)
}

/// Applies `mask` to the start of `bytes`. A checksum field that is zero in the input becomes valid this way,
/// and any other stays invalid.
pub fn xor(bytes: &mut [u8], mask: &[u8]) {
    bytes.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
}

pub fn zlib(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("writing to memory succeeds")
}
