use super::*;
use crate::cluster::founding::Founding;

fn settings(line: &str) -> Result<Settings, String> {
    let cli = gossip_flags::parse_without_variables::<Cli>(line.split_whitespace()).map_err(|e| e.to_string())?;
    cli.node.settings().map_err(|e| e.to_string())
}

const THREE: &str = "gossip-worker --listen 127.0.0.1:1 --data d --peers n2=b:2,n1=a:1,n3=c:3";

#[test]
fn founders_are_numbered_by_name_in_any_order() {
    let one = settings(&format!("{THREE} --id n2")).unwrap();
    let members = one.cluster.founders.unwrap();
    assert_eq!(
        members.nodes.iter().map(|m| (m.id, m.name.as_str())).collect::<Vec<_>>(),
        [(1, "n1"), (2, "n2"), (3, "n3")]
    );
    assert_eq!(one.address, "b:2");
    let line = "w --id n1 --listen 127.0.0.1:1 --data d --peers n1=a:1,n2=b:2,n3=c:3";
    let other = settings(line).unwrap().cluster.founders.unwrap();
    let founding = |members, quotas| Founding::of(members, quotas).cluster;
    let quotas = Quotas::default();
    assert_eq!(founding(&members, &quotas), founding(&other, &quotas));
    let fewer = Quotas { runs_per_tenant: 7, ..quotas.clone() };
    assert_ne!(
        founding(&members, &quotas),
        founding(&members, &fewer),
        "different quotas must give different cluster ids"
    );
}

#[test]
fn only_a_listener_beyond_loopback_needs_insecure() {
    let line = |flags: &str| format!("w --id n1 --data d --peers n1=a:1 {flags}");
    for address in ["127.0.0.1:1", "127.8.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
        settings(&line(&format!("--listen {address}"))).unwrap();
    }
    for address in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "[::ffff:10.0.0.1]:1"] {
        assert!(settings(&line(&format!("--listen {address}"))).unwrap_err().contains("--insecure"));
        settings(&line(&format!("--listen {address} --insecure"))).unwrap();
    }
}

#[test]
fn each_error_names_its_flag() {
    for (line, start) in [
        ("w", "--id, --listen, --data: are missing"),
        ("w --id n1 --data d", "--listen: is missing"),
        (
            "w --id n1 --listen 0.0.0.0:1 --data d --join a:1 --advertise 0.0.0.0:1",
            "--advertise: 0.0.0.0:1 is an address to",
        ),
        ("w --id n1 --listen 0.0.0.0:1 --data d --peers n1=[::]:1", "--peers: [::]:1 is an address to"),
        ("w --id n1 --listen 127.0.0.1:1 --data d", "--peers: give --peers to create a cluster"),
        ("w --id n1 --listen 127.0.0.1:1 --data \"d\" --peers n1=a:1", "--data: \"\\\"d\\\"\" has quotes"),
        (&format!("{THREE} --id n4"), "--id: n4 is not among --peers"),
        (&format!("{THREE} --id n/1"), "--id: \"n/1\" must be"),
        (&format!("{THREE} --id n1 --clock-control f"), "--clock-control: is for tests only"),
        (&format!("{THREE} --id n1 --fault-points d"), "--fault-points: is for tests only"),
        ("w --id n1 --listen 127.0.0.1:1 --data d --peers n1=a:1,n1=b:2", "--peers: n1 is listed twice"),
        ("w --id n1 --listen 127.0.0.1:1 --data d --peers n1=a:1,n2=a:1", "--peers: two nodes at a:1"),
        ("w --id n1 --listen 127.0.0.1:1 --data d --peers n1=a", "--peers: \"a\" must be HOST:PORT"),
        ("w --id n1 --listen 127.0.0.1:1 --data d --peers n1", "--peers: \"n1\" must be NAME=HOST:PORT"),
        (
            "w --id n1 --listen 127.0.0.1:1 --data d --peers n1=a:1,n2=a:2",
            "--peers: a cluster has 1, 3 or 5 founders, not 2",
        ),
        ("w --id n1 --listen 127.0.0.1:1 --data d --join a:0", "--join: \"a:0\" must be HOST:PORT"),
    ] {
        let problem = settings(line).map(|_| ()).unwrap_err();
        assert!(problem.starts_with(start), "{line}: {problem}");
    }
}
