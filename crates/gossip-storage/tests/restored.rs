//! Tests of a data folder that was restored from a backup.

use gossip_core::mutants::Planted;
use gossip_storage::{Disk, Identity, look};

#[test]
fn a_restored_folder_is_recognized_at_the_next_start() {
    for alone in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        let identity = Identity::restored("c".into(), "n1".into(), 1, "n1=a,n2=b".into(), alone);
        drop(Disk::open(folder.path(), identity, Planted::NONE).unwrap());
        let found = look(folder.path()).unwrap().unwrap();
        assert_eq!((found.restored, found.met), (true, alone));
        assert!(found.format > Identity::new("c".into(), "n1".into(), 1, String::new()).format);
    }
}
