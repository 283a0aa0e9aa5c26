use gossip_proto::errors::ErrorDetail;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::*;
use crate::route::router::Outcome;

const TIMEOUT: Duration = Duration::from_secs(20);

fn started_routing(endpoints: &[String]) -> Arc<Routing> {
    let options = Options { connect: TIMEOUT, attempt: TIMEOUT, ..Options::default() };
    let routing = Arc::new(Routing::new(endpoints, &options, Dialer::default()).unwrap());
    routing.route(&Headers { token: None, cluster: Default::default() }, false).unwrap();
    routing
}

/// Starts a server that rejects all requests, behind a firewall that delays each new connection. The connections that
/// are open at a `reset` stay silent afterwards.
async fn server_behind_firewall(delay: Duration, reset: Arc<Notify>) -> String {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server_address = server.local_addr().unwrap();
    let rejection = InterceptorLayer::new(|_| Err(ErrorDetail::new("UNAUTHENTICATED", "test").into_status()));
    tokio::spawn(
        Server::builder().layer(rejection).add_routes(Routes::default()).serve_with_incoming(TcpIncoming::from(server)),
    );

    let firewall = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = firewall.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut outside, _)) = firewall.accept().await {
            let mut inside = TcpStream::connect(server_address).await.unwrap();
            let reset = Arc::clone(&reset);
            tokio::spawn(async move {
                sleep(delay).await;
                tokio::select! {
                    biased;
                    () = reset.notified() => std::future::pending().await,
                    _ = copy_bidirectional(&mut outside, &mut inside) => {}
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn one_dead_connection_makes_the_task_replace_the_others() {
    let reset = Arc::new(Notify::new());
    let first = server_behind_firewall(Duration::ZERO, Arc::clone(&reset)).await;
    let second = server_behind_firewall(Duration::ZERO, Arc::clone(&reset)).await;
    let routing = started_routing(&[first.clone(), second.clone()]);
    for address in [&first, &second] {
        assert!(routing.connection(address).unwrap().ping().await);
        routing.with_router(|router, now| router.observe(now, address, now, Outcome::Served));
    }
    let idle = routing.connection(&second).unwrap();

    reset.notify_waiters();
    routing.with_router(|router, now| router.observe(now, &first, now, Outcome::TimedOut));

    let replaced = async {
        while Arc::ptr_eq(&routing.connection(&second).unwrap(), &idle) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, replaced).await.expect("the idle connection is replaced");
    assert!(routing.connection(&first).unwrap().ping().await);
    assert!(routing.connection(&second).unwrap().ping().await);
}

#[tokio::test]
async fn a_probe_may_take_as_long_as_an_attempt() {
    let delay = Timer::Probe.duration() + Timer::Grace.duration();
    let distant = server_behind_firewall(delay, Arc::default()).await;
    let routing = started_routing(std::slice::from_ref(&distant));
    let task = Task {
        routing: Arc::downgrade(&routing),
        headers: Headers { token: None, cluster: Default::default() },
        attempt_timeout: routing.attempt_timeout,
    };
    routing.with_router(|router, now| router.observe(now, &distant, now, Outcome::Unreachable));
    assert!(routing.with_router(|router, _| router.is_down(&distant)));

    task.probe(distant.clone()).await;
    assert!(!routing.with_router(|router, _| router.is_down(&distant)));
}
