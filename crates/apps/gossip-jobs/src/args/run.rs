//! The flags that create a run, and that change a pool's items.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use encoding_rs::Encoding;
use gossip_ctl::parse;

use super::{CsvOptions, JobInput};

#[derive(Args, Debug)]
pub struct Create {
    pub run: String,
    /// Any text to store with the run
    #[arg(long, default_value = "")]
    pub metadata: String,
    #[command(flatten)]
    pub input: JobInput,
    /// The file's encoding, such as windows-1252 or shift_jis [default: UTF-8, or that of its byte order mark]
    #[arg(long, value_name = "NAME", value_parser = encoding, requires = "list", conflicts_with_all = ["ids", "dates", "uuids"])]
    pub encoding: Option<&'static Encoding>,
    #[command(flatten)]
    pub csv_options: CsvOptions,
    /// Start a pool, whose items never finish and are spread over its workers. --lines gives its first items
    #[arg(long, conflicts_with_all = ["csv", "jsonl", "ids", "dates", "uuids"])]
    pub pool: bool,
    /// Delete the run this long after it has ended [default: keep it]
    #[arg(long, value_name = "TIME", value_parser = parse::at_least_a_second)]
    pub retain: Option<Duration>,
}

/// Items of a pool.
#[derive(Args, Debug)]
pub struct PoolItems {
    pub run: String,
    #[arg(value_name = "ITEM", required_unless_present = "lines")]
    pub items: Vec<OsString>,
    /// One item per line of FILE, or of stdin for `-`. NUL separators work too
    #[arg(long, value_name = "FILE")]
    pub lines: Option<PathBuf>,
    /// The file's encoding, such as windows-1252 or shift_jis [default: UTF-8, or that of its byte order mark]
    #[arg(long, value_name = "NAME", value_parser = encoding, requires = "lines")]
    pub encoding: Option<&'static Encoding>,
}

fn encoding(text: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(text.as_bytes())
        .ok_or_else(|| "expected a name such as utf-8, utf-16le, windows-1252, macintosh, shift_jis or gbk".into())
}
