//! Measures each call on a node of the usual size, and on one that is ten times as large in one dimension.

mod calls;
mod states;

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep};

use self::calls::Times;
use self::states::{Dimension, Node};
use crate::services::Service;
use crate::statistics::median;

const FACTOR: usize = 10;

/// The two nodes take turns, so that a change of the machine's speed affects both.
const TURNS: u64 = 7;
const IDLE_TIME: Duration = Duration::from_secs(10);

/// A name, and the cost in microseconds at both sizes.
type Row = (&'static str, [f64; 2]);

pub(crate) async fn print(rounds: u64) -> Result<()> {
    let mut columns = Vec::new();
    for dimension in Dimension::ALL {
        columns.push(measure(dimension, rounds * TURNS).await.with_context(|| format!("{dimension:?}"))?);
    }

    println!("Growth on one node: the median microseconds at the usual size, and their factor at ten times that size");
    let title =
        |dimension: &Dimension| format!("{:>18}", format!("{} {dimension:?}", dimension.usual()).to_lowercase());
    println!("{:36}{}", "", Dimension::ALL.iter().map(title).collect::<String>());
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cell = |column: &Vec<Row>| {
            let (_, [usual, large]) = column[row];
            format!("{usual:11.0} x{:5.2}", large / usual)
        };
        println!("  {name:34}{}", columns.iter().map(cell).collect::<String>());
    }
    Ok(())
}

async fn measure(dimension: Dimension, turns: u64) -> Result<Vec<Row>> {
    let usual = Node::start(dimension, dimension.usual()).await?;
    let large = Node::start(dimension, dimension.usual() * FACTOR).await?;

    let mut times = [Times::default(), Times::default()];
    for turn in 0..turns {
        calls::time_all(&usual, turn, &mut times[0]).await?;
        calls::time_all(&large, turn, &mut times[1]).await?;
    }
    let [usual_times, large_times] = times.map(|times| times.samples);
    let medians =
        |((name, usual), (_, large)): (&(_, Vec<f64>), &(_, Vec<f64>))| (*name, [median(usual), median(large)]);
    let mut rows: Vec<Row> = usual_times.iter().zip(&large_times).map(medians).collect();

    let (usual_idle, large_idle) = tokio::try_join!(idle_cost(&usual), idle_cost(&large))?;
    rows.push(("a second without calls, CPU time", [usual_idle, large_idle]));
    Ok(rows)
}

/// The node's CPU microseconds in each second.
async fn idle_cost(node: &Node) -> Result<f64> {
    let server = &node.service.servers()[0];
    let started = Instant::now();
    let before = server.cpu_seconds()?;
    sleep(IDLE_TIME).await;
    Ok((server.cpu_seconds()? - before) * 1e6 / started.elapsed().as_secs_f64())
}
