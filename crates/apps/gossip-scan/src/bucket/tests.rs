use super::listing::parse_page;
use super::*;
use std::net::TcpListener;
use std::time::Duration;
use store::{Faults, Store};

#[path = "../../tests/scan/store.rs"]
#[allow(dead_code)]
mod store;

#[test]
fn aws_buckets_use_virtual_hosts_unless_the_name_has_dots() {
    let url = |name: &str, endpoint: Option<&str>| {
        let access =
            Access { endpoint: endpoint.map(str::to_owned), region: Some("eu-west-1".into()), sorted_listing: None };
        let bucket = Bucket::open(name, &access).expect("a name");
        format!("{}{}", bucket.location().server, bucket.location().root)
    };
    let minio = Some("http://minio:80/s3/");
    assert_eq!(url("corpus", minio), "http://minio/s3/corpus/");
    if std::env::vars().all(|(name, _)| !name.starts_with("AWS_ENDPOINT")) {
        assert_eq!(url("corpus", None), "https://corpus.s3.eu-west-1.amazonaws.com/");
        assert_eq!(url("my.corpus", None), "https://s3.eu-west-1.amazonaws.com/my.corpus/");
    }
    for name in ["", "a/b", "a@b", "a:1"] {
        assert!(Bucket::open(name, &Access::default()).is_err());
    }
}

#[test]
fn a_timeout_fails_all_later_requests() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("a port");
    let access = Access { endpoint: Some(format!("http://{address}")), ..Access::default() };
    let short = Duration::from_millis(100);
    let timeouts = Timeouts { connect: short, response: short, unreached: short, ..Timeouts::default() };
    let bucket = Bucket::with("corpus", &access, timeouts).expect("a name");
    bucket.0.credentials.set("somebody", "x");
    let error = bucket.list("", "", 1).next().expect("an error").expect_err("silence");
    assert!(error.to_string().contains("timed out"), "{error}");
    assert_eq!(bucket.failure(), Some(&error));
    assert_eq!(bucket.get("a").expect_err("the same"), error);
}

#[test]
fn a_failing_object_does_not_fail_the_bucket() {
    let store = Store::start(Faults { broken: Some("a"), ..Faults::default() });
    store.put("corpus/a", "x");
    store.put("corpus/b", "x");
    let access = Access { endpoint: Some(store.endpoint()), ..Access::default() };
    let timeouts = Timeouts { object: Duration::from_millis(100), ..Timeouts::default() };
    let bucket = Bucket::with("corpus", &access, timeouts).expect("a name");
    bucket.0.credentials.set("somebody", "x");
    assert!(matches!(bucket.get("a"), Err(BucketError::Object(message)) if message.contains("InternalError")));
    assert_eq!(bucket.get("b").expect("it is there").0, b"x");
}

#[test]
fn keys_in_listings_are_decoded_as_they_were_encoded() {
    let listing = |encoded: &str, key: &str| {
        let xml = format!(
            "<ListBucketResult xmlns=\"x\">{encoded}<Contents><Key>{key}</Key><Size>1</Size></Contents></ListBucketResult>"
        );
        parse_page(xml.as_bytes()).expect("a listing").entries[0].key.clone()
    };
    assert_eq!(listing("<EncodingType>url</EncodingType>", "a+b%2B%2F%C3%A9"), "a b+/é");
    assert_eq!(listing("", "a+b%2B"), "a+b%2B");
    assert!(parse_page(b"<html></html>").is_err() && parse_page(b"hello").is_err());
}
