//! Finds how much memory this process may use: the machine's, or less under a cgroup.

use std::fs::read_to_string;
use std::path::Path;

/// The limit in bytes, or `None` if the system does not report one.
pub(crate) fn detect() -> Option<u64> {
    below(Path::new("/"))
}

fn below(root: &Path) -> Option<u64> {
    let machine = read_to_string(root.join("proc/meminfo")).ok().and_then(|text| {
        let kib = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.split_whitespace().next()?;
        kib.parse::<u64>().ok()?.checked_mul(1_024)
    });
    let groups = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    groups.lines().filter_map(|line| of_cgroup(&root.join("sys/fs/cgroup"), line)).chain(machine).min()
}

/// The lowest limit of a cgroup and its ancestors. In a container, often only the root of the hierarchy is visible.
fn of_cgroup(mount: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
    let (mount, files) = match controllers {
        "" => (mount.to_owned(), &["memory.max", "memory.high"][..]),
        _ if controllers.split(',').any(|name| name == "memory") => {
            (mount.join("memory"), &["memory.limit_in_bytes"][..])
        }
        _ => return None,
    };
    let folders = Path::new(group.trim_start_matches('/')).ancestors().map(|group| mount.join(group));
    let files = folders.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
    // An unlimited group has the value `max`.
    files.filter_map(|file| read_to_string(file).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/meminfo", "MemTotal:       8 kB\nMemFree: 1 kB\n")].iter().chain(files) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        below(root.path())
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_enclosing_cgroups_applies() {
        assert_eq!(limit(&[]), Some(8_192));
        let service = ("proc/self/cgroup", "0::/a.slice/b.service\n");
        let unlimited = ("sys/fs/cgroup/a.slice/b.service/memory.max", "max\n");
        assert_eq!(limit(&[service, unlimited]), Some(8_192));
        assert_eq!(limit(&[service, unlimited, ("sys/fs/cgroup/a.slice/memory.max", "5000\n")]), Some(5_000));
        assert_eq!(limit(&[("proc/self/cgroup", "0::/\n"), ("sys/fs/cgroup/memory.max", "4000\n")]), Some(4_000));
        let container = ("proc/self/cgroup", "5:cpu:/docker/x\n4:memory:/docker/x\n");
        let version_1 = "sys/fs/cgroup/memory/memory.limit_in_bytes";
        assert_eq!(limit(&[container, (version_1, "3000\n")]), Some(3_000));
        assert_eq!(limit(&[container, (version_1, "9223372036854771712\n")]), Some(8_192));
        assert_eq!(limit(&[("proc/meminfo", "")]), None);
    }
}
