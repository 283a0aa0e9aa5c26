//! Tests of the storage layer's error messages.

use gossip_storage::StoreError;

#[test]
fn a_database_error_is_reported_in_one_line_without_its_backtrace() {
    let error = StoreError::from(sled::Error::Unsupported("first\n    second backtrace ()".into()));
    assert_eq!(error.to_string(), "the database failed: Unsupported: first second");
}
