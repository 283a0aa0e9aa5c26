//! Finds how much memory this process may use: the machine's, or less under a cgroup.

use std::fs::read_to_string;
use std::path::Path;

use procfs::process::Process;
use procfs::{Current, Meminfo, ProcessCGroup};

/// The limit in bytes, or `None` if the system does not report one.
pub(crate) fn detect() -> Option<u64> {
    let machine = Meminfo::current().ok().map(|memory| memory.mem_total);
    let groups = Process::myself().and_then(|process| process.cgroups()).map(|groups| groups.0).unwrap_or_default();
    lowest(machine, &groups, Path::new("/sys/fs/cgroup"))
}

fn lowest(machine: Option<u64>, groups: &[ProcessCGroup], mount: &Path) -> Option<u64> {
    groups.iter().filter_map(|group| of_cgroup(mount, group)).chain(machine).min()
}

/// The lowest limit of a cgroup and its ancestors. In a container, often only the root of the hierarchy is visible.
fn of_cgroup(mount: &Path, group: &ProcessCGroup) -> Option<u64> {
    let (mount, files) = match &group.controllers[..] {
        [] => (mount.to_owned(), &["memory.max", "memory.high"][..]),
        names if names.iter().any(|name| name == "memory") => (mount.join("memory"), &["memory.limit_in_bytes"][..]),
        _ => return None,
    };
    let folders = Path::new(group.pathname.trim_start_matches('/')).ancestors().map(|group| mount.join(group));
    let files = folders.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
    // An unlimited group has the value `max`.
    files.filter_map(|file| read_to_string(file).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use procfs::{FromRead, ProcessCGroups};

    use super::*;

    /// The limit on a machine with 8,192 bytes. `groups` is the text of `/proc/self/cgroup`.
    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let groups = ProcessCGroups::from_read(groups.as_bytes()).unwrap();
        lowest(Some(8_192), &groups.0, mount.path())
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_enclosing_cgroups_applies() {
        assert_eq!(limit("", &[]), Some(8_192));
        let service = "0::/a.slice/b.service\n";
        let unlimited = ("a.slice/b.service/memory.max", "max\n");
        assert_eq!(limit(service, &[unlimited]), Some(8_192));
        assert_eq!(limit(service, &[unlimited, ("a.slice/memory.max", "5000\n")]), Some(5_000));
        assert_eq!(limit("0::/\n", &[("memory.max", "4000\n")]), Some(4_000));
        let container = "5:cpu:/docker/x\n4:memory:/docker/x\n";
        let version_1 = "memory/memory.limit_in_bytes";
        assert_eq!(limit(container, &[(version_1, "3000\n")]), Some(3_000));
        assert_eq!(limit(container, &[(version_1, "9223372036854771712\n")]), Some(8_192));
    }

    #[test]
    fn this_machine_reports_a_limit() {
        assert!(detect().is_some_and(|bytes| bytes > 0));
    }
}
