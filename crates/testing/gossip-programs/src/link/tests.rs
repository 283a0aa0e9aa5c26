use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::*;

/// An echo server.
async fn echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut reader, mut writer) = stream.split();
                tokio::io::copy(&mut reader, &mut writer).await.ok();
            });
        }
    });
    address
}

async fn link_and_stream() -> (Link, TcpStream) {
    let link = Link::open(echo().await).await.unwrap();
    let stream = TcpStream::connect(link.address()).await.unwrap();
    (link, stream)
}

async fn round_trip(stream: &mut TcpStream, text: &[u8]) -> io::Result<()> {
    stream.write_all(text).await?;
    let mut back = vec![0; text.len()];
    stream.read_exact(&mut back).await?;
    assert_eq!(back, text);
    Ok(())
}

/// Whether `stream` stays silent for a while.
async fn is_silent(stream: &mut TcpStream) -> bool {
    tokio::time::timeout(Duration::from_millis(150), stream.read_u8()).await.is_err()
}

/// The value of a counter, once the link's threads have raised it.
async fn counted(counter: &AtomicU64) -> u64 {
    let deadline = Instant::now() + Duration::from_secs(20);
    while counter.load(Ordering::Relaxed) == 0 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    counter.load(Ordering::Relaxed)
}

#[tokio::test]
async fn a_healthy_link_passes_everything_in_order() {
    let (link, mut stream) = link_and_stream().await;
    let text: Vec<u8> = (0..200_000u32).map(|i| (i % 251) as u8).collect();
    let (mut reader, mut writer) = stream.split();
    let mut back = vec![0; text.len()];
    let (sent, read) = tokio::join!(writer.write_all(&text), reader.read_exact(&mut back));
    sent.unwrap();
    read.unwrap();
    assert_eq!(back, text);
    assert_eq!(link.counters().effects(), 0);
}

#[tokio::test]
async fn a_link_forwards_while_its_owners_runtime_is_blocked() {
    use std::io::{Read, Write};

    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let link = Link::open(server.local_addr().unwrap()).await.unwrap();
    std::thread::spawn(move || server.accept().unwrap().0.write_all(b"heartbeat").unwrap());

    let mut stream = std::net::TcpStream::connect(link.address()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let mut received = String::new();
    stream.read_to_string(&mut received).unwrap();
    assert_eq!(received, "heartbeat");
}

#[tokio::test]
async fn dropped_bytes_are_counted_and_the_connection_is_reset_after_healing() {
    let (link, mut stream) = link_and_stream().await;
    round_trip(&mut stream, b"before").await.unwrap();
    link.set(Rule::both(LinkState::Drop));
    stream.write_all(b"lost").await.unwrap();
    assert!(is_silent(&mut stream).await);
    assert_eq!(counted(&link.counters().dropped).await, 4);
    link.set(Rule::default());
    assert!(round_trip(&mut stream, b"after").await.is_err(), "a stream that lost bytes must be reset");
    let mut fresh = TcpStream::connect(link.address()).await.unwrap();
    round_trip(&mut fresh, b"after").await.unwrap();
}

#[tokio::test]
async fn an_idle_connection_survives_a_partition() {
    let (link, mut stream) = link_and_stream().await;
    round_trip(&mut stream, b"before").await.unwrap();
    link.set(Rule::both(LinkState::Drop));
    assert!(is_silent(&mut stream).await);
    link.set(Rule::default());
    round_trip(&mut stream, b"after").await.unwrap();
}

#[tokio::test]
async fn one_way_loss_lets_the_other_way_pass() {
    let (link, mut stream) = link_and_stream().await;
    link.set(Rule { forward: LinkState::Pass, backward: LinkState::Drop });
    stream.write_all(b"x").await.unwrap();
    assert!(is_silent(&mut stream).await);
    // The request arrived, and its response was dropped.
    assert_eq!(counted(&link.counters().passed).await, 1);
    assert_eq!(counted(&link.counters().dropped).await, 1);
}

#[tokio::test]
async fn new_connections_hang_while_the_forward_direction_is_cut() {
    let link = Link::open(echo().await).await.unwrap();
    link.set(Rule::both(LinkState::Drop));
    let mut stream = TcpStream::connect(link.address()).await.unwrap();
    stream.write_all(b"hello").await.unwrap();
    assert!(is_silent(&mut stream).await);
    assert_eq!(counted(&link.counters().hung).await, 1);
}

#[tokio::test]
async fn a_tear_cuts_in_the_middle() {
    let (link, mut stream) = link_and_stream().await;
    round_trip(&mut stream, b"before").await.unwrap();
    link.set(Rule { forward: LinkState::Tear { after: 3 }, backward: LinkState::Pass });
    stream.write_all(b"message").await.unwrap();
    let mut back = Vec::new();
    stream.read_to_end(&mut back).await.ok();
    assert!(b"mes".starts_with(&back), "{back:?}");
    assert_eq!(link.counters().torn.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn delay_and_throttle_slow_down_and_lose_nothing() {
    let (link, mut stream) = link_and_stream().await;
    link.set(Rule { forward: LinkState::Delay(Duration::from_millis(80)), backward: LinkState::Pass });
    let begun = Instant::now();
    round_trip(&mut stream, b"late").await.unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(80));
    link.set(Rule { forward: LinkState::Throttle(10_000), backward: LinkState::Pass });
    let begun = Instant::now();
    round_trip(&mut stream, &[7; 1000]).await.unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(80), "{:?}", begun.elapsed());
    assert_eq!(link.counters().slowed.load(Ordering::Relaxed), 1004);
}

#[tokio::test]
async fn the_bandwidth_limits_all_connections_together() {
    let (link, mut first) = link_and_stream().await;
    let mut second = TcpStream::connect(link.address()).await.unwrap();
    link.set_bandwidth(NonZeroU64::new(100_000));
    let begun = Instant::now();
    tokio::try_join!(round_trip(&mut first, &[1; 10_000]), round_trip(&mut second, &[2; 10_000])).unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(175), "{:?}", begun.elapsed());
}

/// Echoes the input only after the client has closed its side.
async fn late_echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.unwrap();
        stream.write_all(&all).await.unwrap();
        stream.shutdown().await.unwrap();
    });
    address
}

#[tokio::test]
async fn a_half_closed_connection_still_gets_its_response() {
    let slow = LinkState::Throttle(4_000_000);
    for rule in [Rule::default(), Rule::both(LinkState::Delay(Duration::from_millis(40))), Rule::both(slow)] {
        let link = Link::open(late_echo().await).await.unwrap();
        link.set(rule);
        let mut stream = TcpStream::connect(link.address()).await.unwrap();
        let text: Vec<u8> = (0..400_000u32).map(|i| (i % 241) as u8).collect();
        stream.write_all(&text).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut back = Vec::new();
        stream.read_to_end(&mut back).await.unwrap();
        assert!(back == text, "{rule:?}: {} of {} bytes came back", back.len(), text.len());
    }
}

#[tokio::test]
async fn a_hang_affects_only_its_callers_and_their_connections_never_recover() {
    let (link, mut stream) = link_and_stream().await;
    link.hang(Callers::Process(std::os::unix::process::parent_id()));
    round_trip(&mut stream, b"of another process").await.unwrap();

    link.hang(Callers::Process(std::process::id()));
    let short = Duration::from_millis(200);
    assert!(tokio::time::timeout(short, round_trip(&mut stream, b"lost")).await.is_err());

    link.hang(Callers::None);
    round_trip(&mut TcpStream::connect(link.address()).await.unwrap(), b"new").await.unwrap();
    assert!(tokio::time::timeout(short, round_trip(&mut stream, b"still lost")).await.is_err());
}
