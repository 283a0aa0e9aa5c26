//! Links to the files in a run's folder. They are relative, so they work from disk and through a web server.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use maud::html;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The deepest files are Elle's graphs, such as `elle/G1c/0.svg`.
const MAX_DEPTH: usize = 3;
/// The number of links in one group.
const MAX_LINKS: usize = 100;

/// The kinds of file, in the order of the page.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Knossos,
    Elle,
    Histories,
    Timeline,
    Plots,
    Logs,
    Other,
}

impl Group {
    /// `None` for a file that gets no link, such as a workload's data or a private key.
    fn of(path: &str) -> Option<Self> {
        let parts: Vec<&str> = path.split('/').collect();
        let extension = Path::new(path).extension().and_then(|extension| extension.to_str());
        match (&parts[..], extension) {
            (["knossos", ..], _) => Some(Self::Knossos),
            (["elle", ..], _) => Some(Self::Elle),
            (["histories", ..], _) => Some(Self::Histories),
            (["report.html"], _) => None,
            (["timeline.html"], _) => Some(Self::Timeline),
            ([_], Some("png" | "svg")) => Some(Self::Plots),
            ([_] | [_, _], Some("log")) => Some(Self::Logs),
            ([_], _) => Some(Self::Other),
            _ => None,
        }
    }

    fn title(self) -> &'static str {
        match self {
            Self::Knossos => "Knossos's pictures",
            Self::Elle => "Elle's explanations",
            Self::Histories => "The checkers' histories",
            Self::Timeline => "Timeline",
            Self::Plots => "Plots",
            Self::Logs => "Logs",
            Self::Other => "Other files",
        }
    }
}

/// Escapes a path for a URL: users may name a folder `100% #3?`.
pub fn url_path(path: &str) -> String {
    const KEPT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(path, KEPT).to_string()
}

/// The section `Files`. It links only to files that exist.
pub(super) fn links(folder: &Path) -> String {
    let mut paths = files(folder, MAX_DEPTH);
    paths.sort();
    let mut groups: BTreeMap<Group, Vec<&str>> = BTreeMap::new();
    for path in &paths {
        if let Some(group) = Group::of(path) {
            groups.entry(group).or_default().push(path);
        }
    }

    let section = html! {
        @if !groups.is_empty() {
            h2 { "Files" }
            table.files {
                @for (group, paths) in &groups {
                    tr {
                        th { (group.title()) }
                        td {
                            @for path in paths.iter().take(MAX_LINKS) { a href=(url_path(path)) { (path) } " " }
                            @if paths.len() > MAX_LINKS { "and " (paths.len() - MAX_LINKS) " more" }
                        }
                    }
                }
            }
        }
    };
    section.into_string() + "\n"
}

/// The relative paths of a folder's files. Leaves out hidden files, symbolic links, and whatever cannot be read.
fn files(folder: &Path, depth: usize) -> Vec<String> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let Ok(name) = entry.file_name().into_string() else { continue };
        let Ok(kind) = entry.file_type() else { continue };
        if name.starts_with('.') {
            continue;
        }
        if kind.is_file() {
            paths.push(name);
        } else if kind.is_dir() && depth > 1 {
            paths.extend(files(&entry.path(), depth - 1).iter().map(|path| format!("{name}/{path}")));
        }
    }
    paths
}
