//! The names of the shards that the workloads register.

/// The name of a root shard.
pub fn root_name(run: &str, root: u64) -> String {
    format!("{run}-{root}")
}

/// The run of a shard, derived from the shard's name. The service names child shards after their root.
pub fn run_of(shard: &str) -> &str {
    let root = shard.split_once('~').map_or(shard, |(root, _)| root);
    root.rsplit_once('-').map_or(root, |(run, _)| run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_run_is_derived_from_root_and_child_shard_names() {
        assert_eq!(run_of(&root_name("main-3", 17)), "main-3");
        assert_eq!(run_of("side-12-4~9"), "side-12");
    }
}
