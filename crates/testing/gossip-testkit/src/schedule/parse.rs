//! Reads a stored `schedule.edn`.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use gossip_check::faults::{Effect, Fault};
use gossip_check::history::{self, Value};

use super::{
    Action, Change, ClientFault, CustomStep, Damage, EmptyStart, FaultTarget, LinkFault, PartitionShape, Point,
    RING_NODES, Schedule, Skew, SlowNodes, Step,
};

/// The size limit for a schedule file, far above that of a week-long run.
const MAX_BYTES: u64 = 256 << 20;

/// The bytes per second that the service needs to each peer. A slower link is a partition with `[:throttle RATE]`.
const MIN_LINK_RATE: u32 = 64 << 10;

impl Schedule {
    /// Reads the schedule of a run with these nodes and this many workers.
    ///
    /// # Errors
    /// The file cannot be read, or a step is not valid for this run. The error identifies the step.
    pub fn read(path: &Path, nodes: &[String], workers: usize) -> Result<Schedule> {
        ensure!(!path.is_dir(), "the path is a folder: pass the schedule.edn inside it");
        let mut text = String::new();
        history::text(BufReader::new(File::open(path)?))?.take(MAX_BYTES + 1).read_to_string(&mut text)?;
        ensure!(text.len() as u64 <= MAX_BYTES, "the file is larger than {} MiB", MAX_BYTES >> 20);
        Parser { nodes, workers }.schedule(text.trim_start_matches('\u{feff}'))
    }
}

struct Parser<'a> {
    nodes: &'a [String],
    workers: usize,
}

fn field<'v>(map: &'v Value, key: &str) -> Result<&'v Value> {
    map.some(key).with_context(|| format!(":{key} is missing"))
}

fn list(value: &Value) -> Result<&[Value]> {
    value.items().with_context(|| format!("{value} is not a list"))
}

fn number(value: &Value, allowed: std::ops::RangeInclusive<i64>) -> Result<i64> {
    let number = value.as_i64().filter(|number| allowed.contains(number));
    number.with_context(|| format!("{value} is not a whole number from {} to {}", allowed.start(), allowed.end()))
}

fn unsigned(value: &Value, min: u32, max: u32) -> Result<u64> {
    Ok(number(value, min.into()..=max.into())?.unsigned_abs())
}

/// Splits `:tag` or `[:tag argument]`.
fn tagged(value: &Value) -> Result<(&str, &Value)> {
    let (tag, argument) = match value.items() {
        Some([tag, argument]) => (tag, argument),
        _ => (value, &Value::Nil),
    };
    Ok((tag.name().with_context(|| format!("{value} is neither :kind nor [:kind argument]"))?, argument))
}

impl Parser<'_> {
    fn schedule(&self, text: &str) -> Result<Schedule> {
        let value: Value = text.parse().map_err(|error| anyhow!("{error}"))?;
        let items = value.items().context("expected a list of steps, such as [{:at 1500 :f :kill :value [\"n1\"]}]")?;
        let step = |(number, item)| self.step(item).with_context(|| format!("step {number}"));
        let mut steps = (1..).zip(items).map(step).collect::<Result<Vec<Step>>>()?;
        steps.sort_by_key(|step| step.at_ms);
        Ok(Schedule { steps })
    }

    fn step(&self, step: &Value) -> Result<Step> {
        let at_ms = unsigned(field(step, "at")?, 0, u32::MAX)?;
        let f = field(step, "f")?;
        let value = step.get("value").unwrap_or(&Value::Nil);
        let workers = value.get("workers");

        let action = match (f.name().unwrap_or_default(), workers) {
            ("start-partition", _) => {
                Action::StartPartition(self.cut(field(value, "cut")?)?, how(field(value, "how")?)?)
            }
            ("stop-partition", _) => Action::StopPartition,
            ("narrow-links", _) => {
                Action::NarrowLinks(unsigned(field(value, "bytes-per-second")?, MIN_LINK_RATE, u32::MAX)?)
            }
            ("widen-links", _) => Action::WidenLinks,
            ("arm-point", _) => Action::ArmPoint(point(field(value, "point")?)?),
            ("release-point", _) => Action::ReleasePoint,
            ("kill", _) => Action::Kill(self.all(value)?),
            ("start", _) if value.name() == Some("followers") => Action::StartFollowers,
            ("start", _) => Action::Start,
            ("power-loss", _) => Action::PowerLoss(self.all(value)?),
            ("slow-sync", _) => Action::SlowSync(self.slow_nodes(field(value, "nodes")?)?, sync_delay(value)?),
            ("reset-sync", _) => Action::ResetSync,
            ("slow-disk", _) => Action::SlowDisk(self.slow_nodes(field(value, "nodes")?)?, sync_delay(value)?),
            ("reset-disk", _) => Action::ResetDisk,
            ("pause", None) => Action::Pause(self.all(value)?),
            ("resume", None) => Action::Resume,
            ("pause", Some(workers)) => {
                Action::PauseWorkers(list(workers)?.iter().map(|worker| self.worker(worker)).collect::<Result<_>>()?)
            }
            ("resume", Some(_)) => Action::ResumeWorkers,
            ("skew", _) => Action::Skew(self.skews(value)?),
            ("reset-clock", _) => Action::ResetClock,
            ("shrink", _) => match self.all(value)?[..] {
                [who] => Action::Shrink(who),
                _ => bail!(":shrink takes exactly one node"),
            },
            ("grow", _) => Action::Grow,
            ("damage-disk", _) => Action::DamageDisk(self.who(field(value, "node")?)?, damage(field(value, "how")?)?),
            ("upgrade", _) => Action::Upgrade(self.all(value)?),
            ("downgrade", _) => Action::Downgrade(self.all(value)?),
            ("start-client-fault", _) => {
                Action::StartClientFault(self.who(field(value, "node")?)?, client_fault(field(value, "how")?)?)
            }
            ("stop-client-fault", _) => Action::StopClientFault,
            ("custom", _) => Action::Custom(self.custom(value)?),
            ("add-node", _) => Action::Reconfigure(Change::Add { size: self.size(value)?, first: self.first(value)? }),
            ("remove-node", _) => {
                Action::Reconfigure(Change::Remove { size: self.size(value)?, first: self.first(value)? })
            }
            ("wipe-node", _) => Action::Reconfigure(Change::Wipe {
                first: self.first(value)?,
                start: empty_start(field(value, "start")?)?,
            }),
            ("replace-node", _) => Action::Reconfigure(Change::Replace),
            _ => bail!("unknown action {f}"),
        };
        Ok(Step { at_ms, action })
    }

    fn custom(&self, value: &Value) -> Result<CustomStep> {
        Ok(CustomStep {
            name: Some(history::name(field(value, "name")?).into_owned()),
            round: unsigned(field(value, "round")?, 0, u32::MAX)?,
            millis: value.get("ms").map_or(Ok(0), |millis| unsigned(millis, 0, u32::MAX))?,
            nodes: self.all(field(value, "nodes")?)?,
            effects: list(field(value, "effects")?)?.iter().map(effect).collect::<Result<_>>()?,
        })
    }

    fn size(&self, change: &Value) -> Result<usize> {
        Ok(unsigned(field(change, "size")?, 1, self.nodes.len().try_into()?)?.try_into()?)
    }

    fn first(&self, change: &Value) -> Result<FaultTarget> {
        self.who(field(change, "first")?)
    }

    fn node(&self, value: &Value) -> Result<usize> {
        let position = self.nodes.iter().position(|node| Some(node.as_str()) == value.name());
        position.with_context(|| format!("{value} is not one of this run's nodes ({})", self.nodes.join(", ")))
    }

    fn node_list(&self, value: &Value) -> Result<Vec<usize>> {
        list(value)?.iter().map(|node| self.node(node)).collect()
    }

    fn ring(&self, value: &Value) -> Result<Vec<usize>> {
        let count = self.nodes.len();
        ensure!(count >= RING_NODES, "a ring needs {RING_NODES} nodes, and this run has {count}");
        let order = self.node_list(value)?;
        let is_complete = order.len() == count && (0..count).all(|node| order.contains(&node));
        ensure!(is_complete, "the ring {value} must list each node exactly once");
        Ok(order)
    }

    fn worker(&self, value: &Value) -> Result<usize> {
        let worker = value.as_i64().and_then(|number| usize::try_from(number).ok());
        worker.filter(|worker| *worker < self.workers).with_context(|| {
            format!("there is no worker {value}: --concurrency is {}, and workers count from 0", self.workers)
        })
    }

    fn who(&self, value: &Value) -> Result<FaultTarget> {
        match value.items() {
            Some([tag, otherwise]) if tag.name() == Some("leader") => Ok(FaultTarget::Leader(self.node(otherwise)?)),
            Some([tag, node]) if tag.name() == Some("follower") => {
                ensure!(self.nodes.len() > 1, "a cluster of one node has no follower");
                Ok(FaultTarget::Follower(self.node(node)?))
            }
            _ => Ok(FaultTarget::Node(self.node(value)?)),
        }
    }

    fn all(&self, value: &Value) -> Result<Vec<FaultTarget>> {
        list(value)?.iter().map(|who| self.who(who)).collect()
    }

    fn slow_nodes(&self, value: &Value) -> Result<SlowNodes> {
        Ok(match value.name().filter(|_| value.as_str().is_none()) {
            Some("all") => SlowNodes::All,
            Some("followers") => SlowNodes::Followers,
            _ => SlowNodes::One(self.who(value)?),
        })
    }

    fn cut(&self, value: &Value) -> Result<PartitionShape> {
        Ok(match tagged(value)? {
            ("halves", side) => PartitionShape::Halves(self.node_list(side)?),
            ("ring", order) => PartitionShape::Ring(self.ring(order)?),
            ("isolate", who) => PartitionShape::Isolate(self.who(who)?),
            ("deaf", who) => PartitionShape::Deaf(self.who(who)?),
            ("mute", who) => PartitionShape::Mute(self.who(who)?),
            ("bridge", who) => PartitionShape::Bridge(self.who(who)?),
            _ => bail!("unknown partition shape {value}"),
        })
    }

    fn skews(&self, value: &Value) -> Result<Vec<(FaultTarget, Skew)>> {
        const YEAR_MS: i64 = 365 * 24 * 3_600_000;
        let skew = |(who, skew): (&Value, &Value)| {
            let wall_ms = number(field(skew, "wall-ms")?, -YEAR_MS..=YEAR_MS)?;
            let rate_ppm = unsigned(field(skew, "rate-ppm")?, 100_000, 10_000_000)?.try_into()?;
            Ok((self.who(who)?, Skew { wall_ms, rate_ppm }))
        };
        value.as_map().with_context(|| format!("{value} is not a map of nodes to clocks"))?.iter().map(skew).collect()
    }
}

fn how(value: &Value) -> Result<LinkFault> {
    Ok(match tagged(value)? {
        ("drop", _) => LinkFault::Drop,
        ("tear", after) => LinkFault::Tear { after: unsigned(after, 0, u32::MAX)? },
        ("delay", millis) => LinkFault::Delay { millis: unsigned(millis, 0, u32::MAX)? },
        ("throttle", rate) => LinkFault::Throttle { bytes_per_second: unsigned(rate, 1, u32::MAX)? },
        _ => bail!("unknown link fault {value}"),
    })
}

fn point(value: &Value) -> Result<Point> {
    value.name().and_then(Point::named).with_context(|| format!("unknown fault point {value}"))
}

fn empty_start(value: &Value) -> Result<EmptyStart> {
    let known = EmptyStart::ALL.into_iter().find(|start| value.name() == Some(start.name()));
    known.with_context(|| format!("{value} is not a way to start a wiped node"))
}

fn effect(value: &Value) -> Result<Effect> {
    let built_in = Fault::scheduled().flat_map(Fault::effects).copied();
    let known = built_in.chain(Effect::DECLARABLE).find(|effect| value.name() == Some(effect.name()));
    known.with_context(|| format!("{value} is not an effect that a custom step can declare"))
}

fn sync_delay(value: &Value) -> Result<u64> {
    unsigned(field(value, "ms")?, 0, 60_000)
}

fn damage(value: &Value) -> Result<Damage> {
    Ok(match tagged(value)? {
        ("flip", at) => Damage::Flip { at: unsigned(at, 0, 999)? },
        ("cut", at) => Damage::Truncate { at: unsigned(at, 0, 999)? },
        ("copy", at) => Damage::Copy { at: unsigned(at, 0, 999)? },
        ("restore", at) => Damage::Restore { at: unsigned(at, 0, 999)? },
        _ => bail!("unknown damage {value}"),
    })
}

fn client_fault(value: &Value) -> Result<ClientFault> {
    Ok(match tagged(value)? {
        ("lose-answers", _) => ClientFault::LoseAnswers,
        ("delay-answers", millis) => ClientFault::DelayAnswers { millis: unsigned(millis, 0, u32::MAX)? },
        ("duplicate", _) => ClientFault::Duplicate,
        ("hang", _) => ClientFault::Hang,
        _ => bail!("unknown client fault {value}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Stream;
    use crate::schedule::{Nemesis, Planner, Shape, node_name};

    const SHAPE: Shape = Shape { nodes: 5, workers: 10, time_limit_ms: 60_000, lease_ms: 2_000 };

    fn read(bytes: &[u8]) -> Result<Schedule> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        Schedule::read(file.path(), &[0, 1, 2, 3, 4].map(node_name), SHAPE.workers)
    }

    #[test]
    fn every_planned_schedule_is_read_back_however_it_was_saved() {
        for (nemesis, seed) in Nemesis::matrix().chain([Nemesis::Upgrade, Nemesis::Reconfigure]).zip(0..) {
            let schedule = Planner::default().build(nemesis, seed, SHAPE);
            let text = schedule.to_edn();
            let windows = format!("\u{feff}; edited\n{}", text.replace(" :f", ", :f")).replace('\n', "\r\n");
            let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), windows.as_bytes(), &utf16] {
                assert_eq!(read(bytes).unwrap(), schedule);
            }
        }
    }

    #[test]
    fn an_error_names_the_step_and_the_cause() {
        for (step, cause) in [
            (r#"{:at 1 :f :kill :value ["n6"]}"#, "not one of this run's nodes"),
            (
                r#"{:at 1 :f :start-partition :value {:cut [:ring ["n1" "n2" "n3" "n4" "n1"]] :how :drop}}"#,
                "exactly once",
            ),
            ("{:at -1 :f :start}", "-1 is not a whole number"),
            ("{:at 1 :f :narrow-links :value {:bytes-per-second 0}}", "from 65536 to"),
            ("{:at 1 :f :arm-point :value {:point :later}}", "unknown fault point :later"),
            (r#"{:at 1 :f :remove-node :value {:size 0 :first "n1"}}"#, "from 1 to 5"),
            ("{:f :start}", ":at is missing"),
            ("{:at 1 :f :explode}", "unknown action :explode"),
            ("{:at 1 :f :pause :value {:workers [10]}}", "no worker 10"),
            (r#"{:at 1 :f :start-partition :value {:cut [:deaf "n1"] :how [:throttle 0]}}"#, "0 is not"),
        ] {
            let error = format!("{:#}", read(format!("[{{:at 0 :f :start}} {step}]").as_bytes()).unwrap_err());
            assert!(error.starts_with("step 2: ") && error.contains(cause), "{error}");
        }
        assert!(read(b"").is_err() && read(b"{:at 1 :f :start}").is_err() && read(b"[] []").is_err());
    }

    #[test]
    fn a_ring_needs_five_nodes() {
        let parser = Parser { nodes: &[0, 1, 2].map(node_name), workers: 1 };
        let error =
            parser.schedule(r#"[{:at 1 :f :start-partition :value {:cut [:ring ["n1" "n2" "n3"]] :how :drop}}]"#);
        assert!(format!("{:#}", error.unwrap_err()).contains("a ring needs 5 nodes, and this run has 3"));
    }

    #[test]
    fn mutated_schedules_are_rejected_or_stay_valid() {
        let text = Planner::default().build(Nemesis::Combined, 1, Shape { time_limit_ms: 20_000, ..SHAPE }).to_edn();
        let nodes = [0, 1, 2, 3, 4].map(node_name);
        let parser = Parser { nodes: &nodes, workers: SHAPE.workers };
        let mut rng = Stream::new(1, "mutations");
        for _ in 0..2_000 {
            let mut bytes = text.clone().into_bytes();
            let at = rng.below(bytes.len() as u64) as usize;
            bytes[at] = *rng.pick(b"[]{}\":- 019n#\\");
            if let Ok(schedule) = parser.schedule(&String::from_utf8(bytes).unwrap()) {
                assert_eq!(parser.schedule(&schedule.to_edn()).unwrap(), schedule);
            }
        }
    }
}
