use gossip_client::{Client, Failure, Options, STALL_LIMIT};

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let node = std::env::var("GOSSIP_ENDPOINTS").unwrap_or("127.0.0.1:7001".into());
    let client = Client::connect(vec![node], Options::default()).await?.with_stall_limit(STALL_LIMIT);
    let worked = client.work("zoo", "my-machine/1", |shard| async move {
        for key in ["ant", "bee", "cat", "owl", "rat"].iter().filter(|key| shard.needs(key)) {
            println!("{} has {key}", shard.name());
            shard.checkpoint(key).await?;
        }
        Ok(())
    });
    println!("{} shards done", worked.await?.completed);
    Ok(())
}
