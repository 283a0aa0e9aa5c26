//! The flags that create and manage a job.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use gossip_ctl::parse;

// clap wraps this text to the terminal. So a paragraph is one line, and an indented line must fit in 80 columns.
pub(super) const WORK_HELP: &str = "\
In a job (`run create --lines`, `--csv`, `--jsonl`, `--ids`, `--dates` or `--uuids`), the command runs once per item or batch:
  {}            the item; with --batch, one argument per item
  {from} {to}   the batch's range of ids, dates or UUIDs, excluding {to}
  {name} {2}    a column of --csv or a field of --jsonl, by name or number
  {.} {/}       the item without its extension; without its directory
  {//} {/.}     its directory; its name without either. On a column: {name.}
  {#} {%}       the item's number; the number of the -j slot
  {{}}          the text {}. Doubled braces escape any placeholder

  gossipctl work thumbs -j 8 -- convert {} {}.png
  gossipctl work users -j 8 --batch 5000 -- ./fill.py {from} {to}

Without a placeholder, the item is appended. No shell is involved. An item fails if it would act as an option, so write -- \
before it. Every item runs at least once, and again if its worker dies before the next checkpoint. `work` exits with 0 only \
if every item of the job is skipped, or done by this command or --label.

The command gets GOSSIP_RUN, GOSSIP_SHARD, GOSSIP_WORKER, GOSSIP_SLOT and GOSSIP_FENCE. It gets GOSSIP_ITEM, GOSSIP_FROM and \
GOSSIP_TO where they apply.

In a run with shards from `shard register`, the command runs once per shard, and {} is not replaced. It also gets:
  GOSSIP_START, GOSSIP_END   the shard's range, excluding END; empty: no bound
  GOSSIP_CURSOR              the last processed key; empty: none

These keys are in hexadecimal. GOSSIP_START_TEXT, GOSSIP_END_TEXT and GOSSIP_CURSOR_TEXT have them as text, if possible.

The command saves progress by writing keys to file descriptor 3, in ascending byte order:
  echo \"checkpoint KEY\" >&3           KEY is text
  echo \"checkpoint-hex DIGITS\" >&3    DIGITS are hexadecimal, as in GOSSIP_START

Exit code 0 completes the shard. 75 releases it. Anything else parks it, with the last line of stderr as the reason.

In a pool (`run create --pool`), each worker runs one command per item that it owns, and restarts it when it exits. {} is \
the item. `checkpoint` saves any text as the item's cursor, and the next command gets it in GOSSIP_CURSOR_TEXT. When the \
item moves to another worker, the command gets SIGTERM.

In every kind of run, the command and its children get SIGTERM, and SIGKILL before another worker can get the shard. \
That cannot stop another user's process, as under sudo, or work that a service runs, as with docker or ssh. \
It also fails on a paused machine, so let your storage check the fence. \
gossipctl forwards a signal to the command, releases the shard, and exits with 128 plus the signal's number. \
Outside a pool, SIGUSR1 lets the running commands finish, and starts no more.";

/// The items of a job. Any one of these flags creates, partitions and starts the run. The command is safe to repeat.
#[derive(Args, Debug)]
#[group(multiple = false)]
pub struct JobInput {
    /// Start a job with one item per line of FILE, or of stdin for `-`. NUL separators work too
    #[arg(long, value_name = "FILE", group = "list")]
    pub lines: Option<PathBuf>,
    /// Start a job with one item per row of a table. Its header names the columns
    #[arg(long, value_name = "FILE", group = "list")]
    pub csv: Option<PathBuf>,
    /// Start a job with one item per line, each a JSON value
    #[arg(long, value_name = "FILE", group = "list")]
    pub jsonl: Option<PathBuf>,
    /// Start a job over these integers, excluding TO. FROM..=TO includes it
    #[arg(long, value_name = "FROM..TO", allow_hyphen_values = true)]
    pub ids: Option<String>,
    /// Start a job over these days (YYYY-MM-DD), excluding TO. FROM..=TO includes it
    #[arg(long, value_name = "FROM..TO")]
    pub dates: Option<String>,
    /// Start a job over all UUIDs, cut into N equal ranges [default: 4096]
    #[arg(long, value_name = "N", num_args = 0..=1, require_equals = true, default_missing_value = "4096", value_parser = value_parser!(u64).range(1..))]
    pub uuids: Option<u64>,
}

impl JobInput {
    pub fn is_given(&self) -> bool {
        let JobInput { lines, csv, jsonl, ids, dates, uuids } = self;
        lines.is_some() || csv.is_some() || jsonl.is_some() || ids.is_some() || dates.is_some() || uuids.is_some()
    }
}

/// How to read a table whose form cannot be detected.
#[derive(Args, Debug, Default)]
#[group(requires = "csv", conflicts_with_all = ["lines", "jsonl", "ids", "dates", "uuids", "pool"])]
pub struct CsvOptions {
    /// With --csv: the character between columns, or `tab` [default: detected]
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    pub separator: Option<u8>,
    /// With --csv: the line with the column names. Every row below it is an item [default: detected]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub header_line: Option<u64>,
    /// With --csv: every row is an item, and the columns have only numbers
    #[arg(long, conflicts_with = "header_line")]
    pub no_header: bool,
    /// With --csv: what a quote at the start of a value means [default: csv, unless it may join rows]
    #[arg(long, value_name = "STYLE")]
    pub quoting: Option<Quoting>,
}

fn separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character other than a quote, or `tab`".into()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Quoting {
    /// Quotes enclose a value, which may contain separators and line breaks
    Csv,
    /// Quotes are text, and every line is a row
    None,
}

#[derive(Args, Debug)]
pub struct Preview {
    /// Print the commands that are left to run, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Args, Debug)]
pub struct Wait {
    pub run: String,
    /// Exit with 9 if the run has not ended after this long [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = parse::duration)]
    pub deadline: Option<Duration>,
}

/// Failed items or parked shards of a run.
#[derive(Args, Debug)]
pub struct Selection {
    pub run: String,
    /// Items or shards, as `run failed` shows them [default: all]
    #[arg(value_name = "ITEM")]
    pub items: Vec<String>,
}
