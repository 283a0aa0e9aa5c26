//! Writes ops as EDN, one per line, with the standard fields first.

use std::fmt;
use std::io;

use gossip_edn::write_value;

use super::Op;

/// Writes ops sequentially, and numbers them from 0.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    line: String,
    next: u64,
}

impl<W: io::Write> Writer<W> {
    /// Each op causes one small write to `out`. Buffer it, unless ops must be visible immediately.
    pub fn new(out: W) -> Self {
        Self { out, line: String::with_capacity(256), next: 0 }
    }

    /// Writes the op with the next index, ignoring the op's own index, and returns the index used.
    pub fn append(&mut self, op: &Op) -> io::Result<u64> {
        let index = self.next;
        self.line(op, index)?;
        self.next += 1;
        Ok(index)
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    fn line(&mut self, op: &Op, index: u64) -> io::Result<()> {
        self.line.clear();
        print(&mut self.line, op, index).map_err(io::Error::other)?;
        self.line.push('\n');
        self.out.write_all(self.line.as_bytes())
    }
}

/// Writes ops with their existing indices.
pub fn write(out: impl io::Write, ops: &[Op]) -> io::Result<()> {
    let mut writer = Writer::new(io::BufWriter::new(out));
    for op in ops {
        writer.line(op, op.index)?;
    }
    writer.flush()
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        print(f, self, self.index)
    }
}

fn print(out: &mut impl fmt::Write, op: &Op, index: u64) -> fmt::Result {
    write!(out, "{{:process {}, :type :{}, :f :{}, :value ", op.process, op.typ.name(), op.f)?;
    write_value(out, &op.value)?;
    write!(out, ", :time {}, :index {index}", op.time)?;
    if let Some(error) = &op.error {
        out.write_str(", :error ")?;
        write_value(out, error)?;
    }
    for (name, field) in op.ext.iter() {
        write!(out, ", {name} ")?;
        write_value(out, field)?;
    }
    out.write_char('}')
}
