//! The report as SQL text for `sqlite3` and `psql`, so that the scanner needs no database driver.
//!
//! A finding's id derives from its location and its secret's checksum. Existing rows are never changed, so loading a
//! report twice is safe.

use super::{Report, display};
use crate::confidence::Evidence;
use crate::item::{Found, Key, hex};
use sha2::{Digest, Sha256};
use std::collections::HashSet;
use std::io::{self, Write};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Sqlite,
    Postgres,
}

/// Rows in one statement: enough to load quickly, without exceeding limits on length.
const ROWS: usize = 500;

const TABLES: &str = "\
CREATE TABLE IF NOT EXISTS gossip_findings (
  id TEXT PRIMARY KEY, added_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP,
  file TEXT NOT NULL, start_line BIGINT NOT NULL, end_line BIGINT NOT NULL, start_column BIGINT NOT NULL,
  end_column BIGINT NOT NULL, rule TEXT NOT NULL, description TEXT NOT NULL, tags TEXT NOT NULL,
  entropy DOUBLE PRECISION NOT NULL, secret TEXT, matched TEXT,
  commit_id TEXT, author TEXT, email TEXT, commit_date TEXT, message TEXT);
CREATE TABLE IF NOT EXISTS gossip_confidence (id TEXT PRIMARY KEY, confidence TEXT NOT NULL, reason TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS gossip_not_scanned (
  id TEXT PRIMARY KEY, added_at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP,
  file TEXT NOT NULL, reason TEXT NOT NULL);
";

/// Skips findings that an earlier release loaded. That release's ids, in column 18, did not depend on the secret.
const UNLESS_LOADED: (&str, &str) = (
    "SELECT column1,column2,column3,column4,column5,column6,column7,column8,column9,column10,column11,column12,\
     column13,column14,column15,column16,column17 FROM (",
    ") AS incoming WHERE NOT EXISTS\n\
     (SELECT 1 FROM gossip_findings WHERE id = incoming.column18 AND abs(entropy - incoming.column10) < 1e-9)",
);

impl Dialect {
    /// Makes the client stop at the first error, and suppresses its other output.
    fn head(self) -> &'static str {
        match self {
            Self::Sqlite => ".bail on\nBEGIN;\n",
            Self::Postgres => {
                "\\set ON_ERROR_STOP on\n\\set QUIET on\nSET client_encoding = 'UTF8';\nSET standard_conforming_strings = on;\n\
                 SET client_min_messages = warning;\nBEGIN;\n"
            }
        }
    }

    /// A string literal. Control characters are escaped, as in other reports.
    fn text(self, text: &str) -> io::Result<String> {
        // Neither database can store NUL in text.
        let text = text.replace('\0', "\u{fffd}");
        if !text.contains(display::is_active) {
            return Ok(format!("'{}'", text.replace('\'', "''")));
        }
        let json = display::json(&text)?.replace('\'', "''");
        Ok(match self {
            Self::Sqlite => format!("json_extract('{json}','$')"),
            Self::Postgres => format!("('{json}'::json #>> '{{}}')"),
        })
    }
}

/// One value of a row.
enum Value<'a> {
    Text(&'a str),
    Nullable(Option<&'a str>),
    Number(u64),
    Real(f64),
}

/// Writes rows in batches.
struct Rows<'a> {
    out: &'a mut dyn Write,
    dialect: Dialect,
    /// The table's name and columns.
    table: &'static str,
    /// The text before and after the list of rows.
    around: (&'static str, &'static str),
    written: usize,
}

impl Rows<'_> {
    fn push(&mut self, values: &[Value<'_>]) -> io::Result<()> {
        if self.written.is_multiple_of(ROWS) {
            self.end()?;
            write!(self.out, "INSERT INTO {} {}VALUES\n(", self.table, self.around.0)?;
        } else {
            self.out.write_all(b",\n(")?;
        }
        self.written += 1;
        for (number, value) in values.iter().enumerate() {
            let comma = if number > 0 { "," } else { "" };
            match value {
                Value::Text(text) | Value::Nullable(Some(text)) => {
                    write!(self.out, "{comma}{}", self.dialect.text(text)?)?
                }
                Value::Nullable(None) => write!(self.out, "{comma}NULL")?,
                Value::Number(number) => write!(self.out, "{comma}{number}")?,
                Value::Real(number) => write!(self.out, "{comma}{number}")?,
            }
        }
        self.out.write_all(b")")
    }

    fn end(&mut self) -> io::Result<()> {
        if self.written > 0 { writeln!(self.out, "{}\nON CONFLICT (id) DO NOTHING;", self.around.1) } else { Ok(()) }
    }
}

impl Report {
    pub(super) fn write_sql(&self, dialect: Dialect, out: &mut dyn Write) -> io::Result<()> {
        write!(out, "{}{TABLES}", dialect.head())?;
        let table = "gossip_findings (id,file,start_line,end_line,start_column,end_column,rule,description,tags,entropy,\
                     secret,matched,commit_id,author,email,commit_date,message)";
        let mut rows = Rows { out, dialect, table, around: UNLESS_LOADED, written: 0 };
        for (file, found, id, location) in self.identified() {
            let record = self.record(&file, found);
            let commit = |text| Value::Nullable(found.commit.as_ref().map(|_| text));
            let secret = |text| Value::Nullable(found.text.as_ref().map(|_| text));
            rows.push(&[
                Value::Text(&hex(&id)),
                Value::Text(&record.file),
                Value::Number(found.start_line),
                Value::Number(found.end_line),
                Value::Number(found.start_column),
                Value::Number(found.end_column),
                Value::Text(&found.rule),
                Value::Text(record.description),
                Value::Text(&record.tags.join(",")),
                Value::Real(found.entropy),
                secret(record.secret),
                secret(&record.matched),
                commit(record.commit),
                commit(record.author),
                commit(record.email),
                commit(record.date),
                commit(record.message),
                Value::Text(&hex(&location)),
            ])?;
        }
        rows.end()?;
        // A separate table, because SQLite has no statement that adds a column only if it is missing.
        let table = "gossip_confidence (id,confidence,reason)";
        let mut rows = Rows { out, dialect, table, around: ("", ""), written: 0 };
        for (_, found, id, _) in self.identified() {
            let Evidence { confidence, reason } = found.evidence;
            rows.push(&[
                Value::Text(&hex(&id)),
                Value::Text(&confidence.to_string()),
                Value::Text(&reason.to_string()),
            ])?;
        }
        rows.end()?;
        let mut rows =
            Rows { out, dialect, table: "gossip_not_scanned (id,file,reason)", around: ("", ""), written: 0 };
        for (file, reason) in self.skipped() {
            let file = self.absolute(file);
            let id = hex(&Sha256::new().chain_update(&file.0).chain_update([0]).chain_update(reason).finalize()[..16]);
            rows.push(&[Value::Text(&id), Value::Text(&display::path(&file.0)), Value::Text(reason)])?;
        }
        rows.end()?;
        writeln!(out, "COMMIT;")
    }

    /// Each finding with its absolute path, its id, and the id of its location.
    fn identified(&self) -> impl Iterator<Item = (Key, &Found, Vec<u8>, [u8; 16])> {
        let mut ids = HashSet::new();
        self.findings().map(move |(file, found)| {
            let file = self.absolute(file);
            let location = location_id(&file, found, &mut ids);
            let id = found.check.map_or(location.to_vec(), |check| {
                let secret = format!("{check} {}", found.entropy as f32);
                Sha256::new().chain_update(location).chain_update(secret).finalize()[..16].to_vec()
            });
            (file, found, id, location)
        })
    }

    /// A path that does not depend on the working directory.
    fn absolute(&self, file: &Key) -> Key {
        if file.0.starts_with(b"/") || is_url(&file.0) {
            return file.clone();
        }
        let mut root = self.root.as_slice();
        let mut file = file.0.as_slice();
        while let Some(rest) = file.strip_prefix(b"../") {
            file = rest;
            root = &root[..root.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];
        }
        Key([root.strip_suffix(b"/").unwrap_or(root), b"/", file].concat())
    }
}

/// Whether a name starts with `scheme://` or `user@host:`.
fn is_url(name: &[u8]) -> bool {
    let first = name.split(|byte| *byte == b'/').next().unwrap_or_default();
    display::origin_length(name) > 0 || (first.contains(&b'@') && first.contains(&b':'))
}

/// Identifies a finding by its location. Several findings at one location are numbered.
fn location_id(file: &Key, found: &Found, ids: &mut HashSet<[u8; 16]>) -> [u8; 16] {
    let commit = found.commit.as_ref().map_or("", |commit| commit.id.as_str());
    let member = found.member.as_deref().unwrap_or_default();
    let mut hash = Sha256::new().chain_update(&file.0);
    for text in [member, commit, &found.rule] {
        hash = hash.chain_update([0]).chain_update(text);
    }
    for number in [found.start_line, found.start_column, found.end_line, found.end_column] {
        hash = hash.chain_update(number.to_be_bytes());
    }
    let mut id = [0; 16];
    for number in 0u64.. {
        id.copy_from_slice(&hash.clone().chain_update(number.to_be_bytes()).finalize()[..16]);
        if ids.insert(id) {
            break;
        }
    }
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_escaped() {
        for dialect in [Dialect::Sqlite, Dialect::Postgres] {
            assert_eq!(dialect.text("it's \\ \0").expect("text"), "'it''s \\ \u{fffd}'");
        }
        let active = "'\n\\";
        assert_eq!(Dialect::Sqlite.text(active).expect("text"), r#"json_extract('"''\n\\"','$')"#);
        assert_eq!(Dialect::Postgres.text(active).expect("text"), r#"('"''\n\\"'::json #>> '{}')"#);
    }

    #[test]
    fn a_file_has_one_name_wherever_the_scan_was_started() {
        let name = |root: &str, file: &str| {
            let key = Report::new(root.as_ref(), Vec::new()).absolute(&Key(file.as_bytes().to_vec()));
            String::from_utf8(key.0).expect("text")
        };
        for (root, file) in [("/a/b", "c"), ("/a", "b/c"), ("/a/x", "../b/c"), ("/", "/a/b/c"), ("/x", "../a/b/c")] {
            assert_eq!(name(root, file), "/a/b/c");
        }
        assert_eq!(name("s3://corpus/a", "b"), "s3://corpus/a/b");
    }
}
