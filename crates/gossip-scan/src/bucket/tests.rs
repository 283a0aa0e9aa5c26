use super::listing::parse_page;
use super::*;
use std::net::TcpListener;
use std::time::Duration;
use store::{Store, Troubles};

#[path = "../../tests/scan/store.rs"]
#[allow(dead_code)]
mod store;

#[test]
fn a_bucket_of_aws_has_a_host_of_its_own() {
    let place = |name: &str, endpoint: Option<&str>| {
        let access =
            Access { endpoint: endpoint.map(str::to_owned), region: Some("eu-west-1".into()), sorted_listing: None };
        let bucket = Bucket::open(name, &access).expect("a name");
        format!("{}{}", bucket.location().server, bucket.location().root)
    };
    let minio = Some("http://minio:80/s3/");
    assert_eq!(place("corpus", minio), "http://minio/s3/corpus/");
    if std::env::vars().all(|(name, _)| !name.starts_with("AWS_ENDPOINT")) {
        assert_eq!(place("corpus", None), "https://corpus.s3.eu-west-1.amazonaws.com/");
        assert_eq!(place("my.corpus", None), "https://s3.eu-west-1.amazonaws.com/my.corpus/");
    }
    for name in ["", "a/b", "a@b", "a:1"] {
        assert!(Bucket::open(name, &Access::default()).is_err());
    }
}

#[test]
fn a_store_that_says_nothing_is_given_up_once_for_all() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("a port");
    let access = Access { endpoint: Some(format!("http://{address}")), ..Access::default() };
    let short = Duration::from_millis(100);
    let timeouts = Timeouts { connect: short, response: short, unreached: short, ..Timeouts::default() };
    let bucket = Bucket::with("corpus", &access, timeouts).expect("a name");
    let error = bucket.list("", "", 1).next().expect("an error").expect_err("silence");
    assert!(error.to_string().contains("does not answer in time"), "{error}");
    assert_eq!(bucket.failure(), Some(&error));
    assert_eq!(bucket.get("a").expect_err("the same"), error);
}

#[test]
fn one_broken_object_is_not_a_broken_store() {
    let store = Store::start(Troubles { broken: Some("a"), ..Troubles::default() });
    store.put("corpus/a", "x");
    store.put("corpus/b", "x");
    let access = Access { endpoint: Some(store.endpoint()), ..Access::default() };
    let timeouts = Timeouts { object: Duration::from_millis(100), ..Timeouts::default() };
    let bucket = Bucket::with("corpus", &access, timeouts).expect("a name");
    let keys = Keys { id: "somebody".into(), secret: "x".into(), token: None, from: String::new() };
    *bucket.0.keys.lock().expect("a lock") = Some(Some(keys));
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
