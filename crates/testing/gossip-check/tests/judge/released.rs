//! Histories from release db78c04 have no log indexes. Their verdicts must match the ones from that release's checker.

use std::path::Path;

use gossip_check::judge::{Options, Validity, check_file};

#[test]
fn valid_stays_valid_and_invalid_stays_invalid() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../histories/db78c04");
    for (folder, expected) in [("valid", Validity::True), ("invalid", Validity::False)] {
        let files: Vec<_> = std::fs::read_dir(stored.join(folder)).unwrap().map(|file| file.unwrap().path()).collect();
        assert!(files.len() >= 10, "{files:?}");
        for file in files {
            let (_, verdict) = check_file(&file, &Options::default()).unwrap();
            assert_eq!(verdict.validity, expected, "{}: {:?}", file.display(), verdict.violations().next());
            assert_eq!(verdict.own_checker().name, "wgl");
        }
    }
}
