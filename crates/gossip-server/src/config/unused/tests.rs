use std::os::unix::ffi::OsStringExt;

use clap::CommandFactory;

use super::*;
use crate::config::Cli;

fn find(flags: &[&str], name: &str, value: &str) -> UnusedVariables {
    let line: Vec<OsString> = ["gossip-worker"].iter().chain(flags).map(OsString::from).collect();
    UnusedVariables::find(&Cli::command(), &line, [(name.into(), value.into())].into_iter())
}

fn own_variables() -> Vec<String> {
    Cli::command().get_arguments().filter_map(|flag| Some(flag.get_env()?.to_str()?.to_owned())).collect()
}

fn assert_near_miss(name: &str, intended: &str) {
    let expected = format!("ignoring {name}, which is not a setting: did you mean {intended}?");
    assert_eq!(find(&[], name, "3").warnings, [expected]);
}

fn assert_silent(flags: &[&str], name: &str, value: &str) {
    let unused = find(flags, name, value);
    assert!(unused.warnings.is_empty() && unused.data.is_none(), "{flags:?} with {name}={value}: {unused:?}");
}

#[test]
fn each_variable_is_recognized_in_another_case_with_other_separators_or_another_prefix() {
    for own in own_variables() {
        assert_silent(&[], &own, "3");
        assert_near_miss(&own.to_lowercase(), &own);
        for separator in ["", "__", "-", "."] {
            assert_near_miss(&own.replace('_', separator), &own);
        }
        for prefix in "GOSIP GOSSPI GOSIPP GOSSIPRS GOSSIP_RS GOSSIP_WORKER GOSSIPCTL _GOSSIP MY_GOSSIP".split(' ') {
            assert_near_miss(&own.replace("GOSSIP", prefix), &own);
        }
    }
}

#[test]
fn any_single_typo_is_named() {
    for own in own_variables() {
        for at in 1..own.len() {
            let (before, after) = own.split_at(at);
            let mut transposed = own.clone().into_bytes();
            transposed.swap(at - 1, at);
            for name in [
                format!("{before}{}", &after[1..]),
                format!("{before}Q{after}"),
                format!("{before}Q{}", &after[1..]),
                String::from_utf8(transposed).unwrap(),
            ] {
                assert_eq!(find(&[], &name, "3").warnings.len(), usize::from(name != own), "{name}");
            }
        }
    }
}

#[test]
fn an_added_omitted_replaced_or_moved_word_is_named() {
    for (name, intended) in [
        ("GOSSIP_DATA_DIR", "GOSSIP_DATA"),
        ("GOSSIP_DATADIR", "GOSSIP_DATA"),
        ("GOSSIP_NODE_ID", "GOSSIP_ID"),
        ("GOSSIP_LOG_LEVEL", "GOSSIP_LOG"),
        ("GOSSIP_TLS_CERT_FILE", "GOSSIP_TLS_CERT"),
        ("GOSSIP_TLS_CERTIFICATE", "GOSSIP_TLS_CERT"),
        ("GOSSIP_ELECTION_TIMEOUT", "GOSSIP_ELECTION_TIMEOUT_MS"),
        ("GOSSIP_HOLD", "GOSSIP_HOLD_LEVEL"),
        ("GOSSIP_MEMORY_BYTES", "GOSSIP_MEMORY_MIB"),
        ("GOSSIP_METRICS_PORT", "GOSSIP_METRICS_LISTEN"),
        ("GOSSIP_LISTEN_HTTP", "GOSSIP_HTTP_LISTEN"),
        ("HOLD_LEVEL", "GOSSIP_HOLD_LEVEL"),
        ("gosip_peer", "GOSSIP_PEERS"),
    ] {
        assert_near_miss(name, intended);
    }
}

#[test]
fn the_variables_of_a_kubernetes_service_are_not_named() {
    let own = own_variables();
    let shortened = own.iter().filter_map(|name| Some(name.rsplit_once('_')?.0));
    for service in own.iter().map(String::as_str).chain(shortened).chain(["GOSSIP_RS", "KUBERNETES"]) {
        for (suffix, value) in [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "7001"),
            ("SERVICE_PORT_HTTP", "7080"),
            ("SERVICE_PORT_METRICS", "9100"),
            ("PORT", "tcp://10.0.0.1:7001"),
            ("PORT_7001_TCP", "tcp://10.0.0.1:7001"),
            ("PORT_7001_TCP_ADDR", "10.0.0.1"),
            ("PORT_7001_TCP_PORT", "7001"),
            ("PORT_53_UDP_PROTO", "udp"),
        ] {
            assert_silent(&[], &format!("{service}_{suffix}"), value);
        }
    }
}

#[test]
fn empty_and_unrelated_variables_are_not_named() {
    assert_silent(&[], "GOSSIP_HOLDLEVEL", "");
    assert_silent(&["--data", "d"], "GOSSIP_DATA", " ");
    let names = "_ PATH ID DATA LOG_FORMAT TLS_CERT RUST_LOG GOSSIP GOSSIP_VERSION CONSUL_GOSSIP_KEY ETCD_DATA_DIR";
    for name in names.split(' ') {
        assert_silent(&[], name, "3");
    }
}

#[test]
fn an_overridden_variable_is_named_without_its_value() {
    for (flag, name, value) in [
        ("--hold-level=4", "GOSSIP_HOLD_LEVEL", "3"),
        ("--hold-level=4", "GOSSIP_HOLD_LEVEL", "invalid"),
        ("--snapshot-mib=64", "GOSSIP_SNAPSHOT_MIB", "32"),
        ("--insecure", "GOSSIP_INSECURE", "0"),
        ("--id=1", "GOSSIP_ID", "01"),
        ("--peers=n1=a:1", "GOSSIP_PEERS", "N1=a:1"),
        ("--peers=n1=a:1,n2=b:1", "GOSSIP_PEERS", "n1=b:1,n2=a:1"),
        ("--join=a:1", "GOSSIP_JOIN", "a:1,b:1"),
        ("--log-format=text", "GOSSIP_LOG_FORMAT", "json"),
        ("--token-keys=https://a/keys", "GOSSIP_TOKEN_KEYS", "https://user:password@a/keys"),
    ] {
        let long = flag.split('=').next().unwrap();
        let unused = find(&[flag], name, value);
        assert_eq!(unused.warnings, [format!("ignoring {name}, because {long} overrides it with another value")]);
        assert_eq!(unused.data, None);
    }
    assert_eq!(find(&["--data", "a"], "GOSSIP_DATA", "b").data, Some("b".into()));
}

#[test]
fn another_spelling_of_the_flags_value_is_not_named() {
    for (flag, name, value) in [
        ("--hold-level=3", "GOSSIP_HOLD_LEVEL", "03"),
        ("--threads=2", "GOSSIP_THREADS", "+2"),
        ("--insecure", "GOSSIP_INSECURE", "1"),
        ("--insecure", "GOSSIP_INSECURE", "true"),
        ("--listen=[::1]:7001", "GOSSIP_LISTEN", " [0:0::1]:7001"),
        ("--advertise=a.example:1", "GOSSIP_ADVERTISE", "A.example.:1"),
        ("--peers=n1=a:1,n2=b:1", "GOSSIP_PEERS", "n2=B:1, n1=a:1,"),
        ("--join=a:1,b:1", "GOSSIP_JOIN", "b:1,a:1"),
        ("--log=warn,audit=info", "GOSSIP_LOG", "audit=INFO,WARN"),
        ("--tuning=batch=1,part=2", "GOSSIP_TUNING", "part=2,batch=1"),
        ("--tls-ca=ca.crt", "GOSSIP_TLS_CA", "./ca.crt"),
    ] {
        assert_silent(&[flag], name, value);
    }

    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| format!("{}/{name}", folder.path().display());
    std::os::unix::fs::symlink(folder.path(), path("link")).unwrap();
    for spelling in ["data/", "/./data", "missing/../data", "link/data"] {
        assert_silent(&["--data", &path("data")], "GOSSIP_DATA", &path(spelling));
    }
}

#[test]
fn a_name_cannot_break_the_log_line() {
    let name = OsString::from_vec(b"GOSSIP_HOLD\n\xffLEVEL".to_vec());
    let unused = UnusedVariables::find(&Cli::command(), &["w".into()], [(name, "3".into())].into_iter());
    assert!(unused.warnings[0].starts_with("ignoring GOSSIP_HOLD\\n\u{fffd}LEVEL,"), "{unused:?}");
}
