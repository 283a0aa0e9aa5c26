use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::*;
use crate::route::router::Outcome;

/// Starts a server behind a firewall. The connections that are open at a `reset` stay silent afterwards.
async fn server_behind_firewall(reset: Arc<Notify>) -> String {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server_address = server.local_addr().unwrap();
    tokio::spawn(Server::builder().add_routes(Routes::default()).serve_with_incoming(TcpIncoming::from(server)));

    let firewall = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = firewall.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut outside, _)) = firewall.accept().await {
            let mut inside = TcpStream::connect(server_address).await.unwrap();
            let reset = Arc::clone(&reset);
            tokio::spawn(async move {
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
    let first = server_behind_firewall(Arc::clone(&reset)).await;
    let second = server_behind_firewall(Arc::clone(&reset)).await;
    let routing = Routing::new(&[first.clone(), second.clone()], Duration::from_secs(20), Dialer::default()).unwrap();
    let routing = Arc::new(routing);
    routing.start_task(&Headers { token: None, cluster: Default::default() });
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
    timeout(Duration::from_secs(20), replaced).await.expect("the idle connection is replaced");
    assert!(routing.connection(&first).unwrap().ping().await);
    assert!(routing.connection(&second).unwrap().ping().await);
}
