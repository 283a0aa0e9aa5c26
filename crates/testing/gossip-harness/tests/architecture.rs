//! Enforces the architecture: dependencies between crates and modules, the core's independence of I/O, and file length.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().expect("the workspace's folder")
}

/// The lines of `cargo tree`, each as a crate's name with its version, and its features.
fn tree(options: &str) -> BTreeSet<(String, String)> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--color=never", "--prefix=none", "--format={p}|{f}"])
        .args(options.split_whitespace())
        .current_dir(root())
        .output()
        .expect("cargo tree runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("text");
    let lines = text.lines().filter_map(|line| line.split_once('|'));
    lines.map(|(package, features)| (package.to_owned(), features.trim_end_matches(" (*)").to_owned())).collect()
}

/// The crates that a package needs to build, directly or through others. Options of `cargo tree` may follow its name.
fn dependencies(package: &str) -> BTreeSet<String> {
    let first_word = |text: &str| text.split(' ').next().unwrap_or_default().to_owned();
    let tree = tree(&format!("--edges=normal,build --package {package}"));
    let mut names: BTreeSet<String> = tree.iter().map(|(package, _)| first_word(package)).collect();
    assert!(names.remove(&first_word(package)), "cargo tree does not list {package}");
    names
}

#[test]
fn a_crate_depends_only_on_the_crates_below_it() {
    let server = "common core flags git-hash proto storage tls";
    for (package, expected) in [
        ("gossip-core", ""),
        // The checker shares no code with the service.
        ("gossip-check", "edn"),
        ("gossip-client", "proto tls"),
        ("gossip-ctl", "client common flags git-hash proto tls"),
        ("gossip-jobs", "client common ctl flags git-hash proto tls"),
        ("gossip-scan", "client flags git-hash proto tls"),
        // Editing a tool or the client does not recompile the server.
        ("gossip-server", server),
        // Only the Maelstrom node, which is a default feature, brings test crates into the programs' package.
        ("gossip-worker --no-default-features", &format!("{server} server client ctl jobs")),
        ("gossip-worker", &format!("{server} server client ctl jobs edn maelstrom")),
        // The tiers share the test kit, and depend on no other tier.
        ("gossip-testkit", "check client core edn proto storage tls"),
        ("gossip-release", "check client common core edn flags git-hash proto storage testkit tls"),
        ("gossip-sim", "check client core edn flags git-hash proto scan storage testkit tls"),
    ] {
        let all = dependencies(package);
        let ours: BTreeSet<&str> = all.iter().filter_map(|name| name.strip_prefix("gossip-")).collect();
        assert_eq!(ours, expected.split_whitespace().collect(), "the gossip-* crates below {package}");
    }
}

#[test]
fn light_crates_build_without_heavy_libraries() {
    for (package, banned) in [
        // `cargo install --example gossipctl` builds the program from this crate alone.
        ("gossip-jobs", "raft sled"),
        ("gossip-client", "raft sled"),
        ("gossip-check", "raft sled"),
        ("gossip-core", "tokio tonic sled tracing nix"),
        // The core cannot avoid the random number generator that raft links.
        ("gossip-core --prune raft", "getrandom"),
    ] {
        let all = dependencies(package);
        let found: Vec<&str> = banned.split(' ').filter(|name| all.contains(*name)).collect();
        assert!(found.is_empty(), "{package} depends on {found:?}");
    }
}

/// Checks that a build with these options of `cargo tree` rebuilds no dependency of `make build`.
fn assert_same_features(options: &str) {
    let usual = tree("--workspace --edges=normal,build");
    let is_shared = |package: &str| !package.starts_with("gossip-") && usual.iter().any(|(other, _)| other == package);
    let other = tree(&format!("--workspace {options}"));
    let changed: Vec<_> = other.difference(&usual).filter(|(package, _)| is_shared(package)).collect();
    assert!(changed.is_empty(), "enable these features in gossip-features/Cargo.toml: {changed:#?}");
}

#[test]
fn tests_and_planted_bugs_change_no_feature_of_a_dependency() {
    assert_same_features("--edges=normal,build,dev --features=mutants");
}

#[test]
#[ignore = "downloads the clients that only `make bench` needs"]
fn benchmarks_change_no_feature_of_a_dependency() {
    assert_same_features("--edges=normal,build --features=peers");
}

#[test]
#[ignore = "downloads the libraries that only the simulation needs"]
fn the_simulation_changes_no_feature_of_a_dependency() {
    assert_same_features("--edges=normal,build --exclude=gossip-sim --exclude=gossip-bench --features=simulation");
}

#[test]
fn the_usual_build_has_neither_the_simulation_nor_planted_bugs() {
    for (package, features) in tree("--workspace --edges=normal,build,dev") {
        assert!(!package.starts_with("turmoil "));
        assert!(!features.contains("simulation") && !features.contains("mutants"), "{package} has {features}");
    }
}

#[test]
fn test_crates_change_no_feature_of_a_shipped_program() {
    let shipped = tree("--edges=normal --package=gossip-worker --package=gossip-scan --no-default-features");
    let tested = tree("--edges=normal --workspace --exclude=gossip-features");
    // The harness adds axum's own HTTP server, which the programs do not call.
    let is_exempt = |package: &str| package.starts_with("gossip-worker ") || package.starts_with("axum ");
    let changed: Vec<_> = shipped.difference(&tested).filter(|(package, _)| !is_exempt(package)).collect();
    assert!(changed.is_empty(), "the tests use these with other features than `make dist`: {changed:#?}");
}

#[test]
fn published_programs_inherit_no_lower_optimization_level() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("the workspace's manifest");
    let levels = |profile: &str| -> BTreeMap<&str, &str> {
        let header = format!("[profile.{profile}.package]");
        let table = manifest.lines().skip_while(|line| *line != header).skip(1);
        table.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once(".opt-level = ")).collect()
    };
    let expected: BTreeMap<_, _> = levels("dev").into_keys().map(|package| (package, "3")).collect();
    assert!(!expected.is_empty());
    assert_eq!(levels("dist"), expected);
}

fn sources(folder: &Path, endings: &[&str], found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder of the checkout").map(|e| e.expect("an entry").path()) {
        let name = entry.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if entry.is_dir() {
            // Test runs write their results to `store`, but under `src` and `tests` it is a module.
            let is_in_crate_sources = folder.ancestors().any(|parent| {
                (parent.ends_with("src") || parent.ends_with("tests")) && parent.with_file_name("Cargo.toml").exists()
            });
            if is_in_crate_sources || !matches!(name, "target" | "store" | ".git" | "secret") {
                sources(&entry, endings, found);
            }
        } else if endings.iter().any(|ending| name.ends_with(ending)) {
            found.push(entry);
        }
    }
}

/// The modules directly below a folder, each with those that it imports by `path` or by `super`.
fn modules(root: &Path, path: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut files = Vec::new();
    sources(root, &[".rs"], &mut files);
    let mut modules: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in files {
        let parts: Vec<&str> = file.strip_prefix(root).expect("below src").iter().filter_map(|p| p.to_str()).collect();
        let name = parts[0].trim_end_matches(".rs");
        if matches!(name, "lib" | "main" | "bin")
            || parts.iter().any(|part| part.trim_end_matches(".rs").rsplit('_').next() == Some("tests"))
        {
            continue;
        }
        let depth = parts.len();
        let text = fs::read_to_string(&file).expect("source is text");
        let code: String = text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
        let names = modules.entry(name.to_owned()).or_default();
        for prefix in [path.to_owned(), "super::".repeat(depth)] {
            names.extend(code.split(prefix.as_str()).skip(1).flat_map(first_names));
        }
    }
    modules
}

/// The first segment of each path in the `a::b` or `{a::b, c::{d, e}}` at the start of the text.
fn first_names(text: &str) -> Vec<String> {
    let name = |path: &str| path.trim().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>();
    let Some(group) = text.strip_prefix('{') else { return vec![name(text)] };
    let mut depth = 0;
    let mut paths = vec![String::new()];
    for c in group.chars() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => paths.push(String::new()),
            _ if depth == 0 => paths.last_mut().expect("never empty").push(c),
            _ => {}
        }
    }
    paths.iter().map(|path| name(path)).collect()
}

/// The groups of modules that import each other.
fn cycles(modules: &BTreeMap<String, BTreeSet<String>>) -> BTreeSet<Vec<String>> {
    let reach = |from: &String| {
        let mut seen = BTreeSet::new();
        let mut next = vec![from];
        while let Some((_, names)) = next.pop().and_then(|name| modules.get_key_value(name)) {
            next.extend(names.iter().filter(|name| modules.contains_key(*name) && seen.insert((*name).clone())));
        }
        seen
    };
    let reached: BTreeMap<&String, BTreeSet<String>> = modules.keys().map(|name| (name, reach(name))).collect();
    let cycle = |name: &String| -> Vec<String> {
        reached[name].iter().filter(|other| reached[*other].contains(name)).cloned().collect()
    };
    modules.keys().map(cycle).filter(|cycle| cycle.len() > 1).collect()
}

#[test]
fn no_import_cycle_ties_modules_together() {
    let crates = ["", "apps", "testing"].map(|folder| root().join("crates").join(folder));
    let folders = crates.iter().flat_map(|folder| fs::read_dir(folder).expect("a folder of crates"));
    for folder in folders.map(|e| e.expect("an entry").path()).filter(|folder| folder.join("src").is_dir()) {
        let source = folder.join("src");
        let top_level = modules(&source, "crate::");
        assert_eq!(cycles(&top_level), BTreeSet::new(), "import cycles in {}", folder.display());
        for group in top_level.keys().filter(|name| only_groups_modules(&source.join(format!("{name}.rs")))) {
            let members = modules(&source.join(group), &format!("crate::{group}::"));
            assert_eq!(cycles(&members), BTreeSet::new(), "import cycles in {group} of {}", folder.display());
        }
    }
}

#[test]
fn the_leadership_policy_is_independent_of_the_raft_group() {
    let consensus = modules(&root().join("crates/gossip-core/src/consensus"), "crate::consensus::");
    assert!(consensus["leadership"].contains("ids"), "{consensus:?}");
    let cycles = cycles(&consensus);
    assert!(cycles.iter().flatten().all(|module| module != "leadership"), "{cycles:?}");
}

/// Whether a file has nothing but declarations of public modules.
fn only_groups_modules(file: &Path) -> bool {
    let is_declaration = |line: &str| ["//", "pub mod ", "pub(crate) mod "].iter().any(|start| line.starts_with(start));
    fs::read_to_string(file).is_ok_and(|text| text.lines().all(|line| line.is_empty() || is_declaration(line)))
}

/// Counts the lines that are neither blank nor a line comment.
fn lines_of_code(file: &Path, text: &str) -> usize {
    let comment = match file.extension().and_then(|extension| extension.to_str()) {
        Some("clj") => ";",
        Some("sh") => "#",
        _ => "//",
    };
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(comment)).count()
}

#[test]
fn blank_lines_and_comments_are_not_code() {
    assert_eq!(lines_of_code(Path::new("a.rs"), "//! a\n\n#[test]\n  // b\nfn c() {} // d\n"), 2);
    assert_eq!(lines_of_code(Path::new("a.clj"), ";; a\n  \n#{1}\n"), 1);
    assert_eq!(lines_of_code(Path::new("a.sh"), "# a\n;;\n"), 1);
}

#[test]
fn no_source_file_has_more_than_500_lines_of_code() {
    let mut files = Vec::new();
    sources(&root(), &[".rs", ".clj", ".proto", ".sh", ".c"], &mut files);
    assert!(files.len() > 50, "found only {} sources", files.len());
    assert!(
        files.iter().any(|file| file.ends_with("gossip-server/src/store/thread.rs")),
        "the storage engine was skipped"
    );
    let long: Vec<_> = files
        .iter()
        .map(|file| (lines_of_code(file, &fs::read_to_string(file).expect("source is text")), file))
        .filter(|(lines, _)| *lines > 500)
        .collect();
    assert!(long.is_empty(), "split these files: {long:#?}");
}

#[test]
fn a_commit_recompiles_only_a_small_main_file_for_each_program() {
    let mut files = Vec::new();
    sources(&root().join("crates"), &[".rs"], &mut files);
    files.retain(|file| !file.ends_with("gossip-flags/src/version.rs") && !file.ends_with(file!()));

    let mut programs = 0;
    for file in files {
        let text = fs::read_to_string(&file).expect("source is text");
        if text.contains("record_commit!()") || text.contains("checked_out!()") {
            let is_small_main = text.contains("\nfn main()") && !text.contains("\nmod ") && text.lines().count() <= 120;
            assert!(is_small_main, "each commit recompiles {}; move its code into a library", file.display());
            programs += 1;
        }
    }
    assert!(programs > 5, "found only {programs} programs");
}

#[test]
fn the_core_uses_no_clock_io_or_hash_order() {
    let mut files = Vec::new();
    sources(&root().join("crates/gossip-core/src"), &[".rs"], &mut files);
    assert!(files.len() > 10, "found only {} sources", files.len());
    let banned = [
        "std::time::Instant",
        "SystemTime",
        "Instant::now",
        "std::fs",
        "std::net",
        "std::thread",
        "std::process",
        "std::env",
        "HashMap",
        "HashSet",
        "thread_rng",
        "rand::rng()",
        "println!",
        "eprintln!",
    ];
    for file in &files {
        let text = fs::read_to_string(file).expect("source is text");
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
            let hit = banned.iter().find(|word| line.contains(*word));
            assert!(hit.is_none(), "{}:{}: {:?} is not allowed in the core", file.display(), number + 1, hit);
        }
    }
}

/// The checker depends on none of the product's crates, so it has its own constant.
#[test]
fn judge_and_client_have_the_same_drift_margin() {
    assert_eq!((gossip_client::DRIFT_MARGIN * 1e6).round() as u64, gossip_check::DRIFT_MARGIN_PPM);
}
