//! Prints the model's candidates and their features, as input for `model/train.py`. It never prints a value.
//!
//! Each argument is a project's folder. The output has tab-separated columns, and a header.

use gossip_scan::model;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

fn main() -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    writeln!(out, "project\tpath\tline\tstart\tend\tlowest\thighest\t{}", model::Features::names().join("\t"))?;
    for project in std::env::args_os().skip(1).map(PathBuf::from) {
        write_folder(&mut out, &project, &project)?;
    }
    out.flush()
}

fn write_folder(out: &mut impl Write, project: &Path, folder: &Path) -> io::Result<()> {
    let mut entries = folder.read_dir()?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        if entry.file_type()?.is_dir() && entry.file_name() != ".git" {
            write_folder(out, project, &entry.path())?;
        } else if entry.file_type()?.is_file() {
            write_file(out, project, &entry.path())?;
        }
    }
    Ok(())
}

fn write_file(out: &mut impl Write, project: &Path, file: &Path) -> io::Result<()> {
    let path = file.strip_prefix(project).unwrap_or(file).to_string_lossy();
    let text = String::from_utf8_lossy(&std::fs::read(file)?).replace('\u{fffd}', "\u{1a}");
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    for sample in model::samples(&path, &text) {
        let line = line_ends.partition_point(|end| *end < sample.value.start);
        let line_start = line.checked_sub(1).map_or(0, |previous| line_ends[previous] + 1);
        let start = text[line_start..sample.value.start].chars().count();
        let end = start + text[sample.value.clone()].chars().count();
        write!(out, "{}\t{path}\t{}\t{start}\t{end}", project.display(), line + 1)?;
        write!(out, "\t{}\t{}", sample.bounds.0, sample.bounds.1)?;
        sample.features.values.iter().try_for_each(|value| write!(out, "\t{value}"))?;
        writeln!(out)?;
    }
    Ok(())
}
