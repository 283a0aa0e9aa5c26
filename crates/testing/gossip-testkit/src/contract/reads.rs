//! Reads and watches a tenant at any node, and compares the whole response with the model.

use std::fmt::Debug;
use std::time::Duration;

use gossip_check::guarantees::Invariant::S8;
use gossip_check::model::{Kind, Refusal, Run, Status};
use gossip_proto::v1;
use prost::Message;
use tokio::time::timeout;

use super::tenant::{self, Tenant, difference, place, refusal};
use super::values::{self, NAME, PAGE, any, near};
use super::views;
use super::wire::{Failed, Outcome, Wire, decode};
use crate::rng::Stream;

const WATCH: &str = "RunService/WatchRun";
/// How long a watch is followed after a change. Invariant A3 checks that changes arrive in time.
const WATCH_WAIT: Duration = Duration::from_millis(200);
/// A number that no enum of the API has.
const UNKNOWN_VARIANT: i32 = 99;

/// The response that a read must have, given the actual one.
type Expected<R> = Result<R, Refusal>;

/// A read in progress.
#[derive(Clone, Copy)]
struct Read {
    rpc: &'static str,
    /// Whether it may return an older state than the model's.
    is_stale: bool,
    /// Whether it must be rejected as invalid.
    is_invalid: bool,
}

impl Tenant {
    /// Performs any read.
    pub(super) async fn read(&mut self, wire: &mut Wire, rng: &mut Stream) -> Outcome<()> {
        use v1::Consistency as C;
        let node = wire.any_node(rng);
        let (tenant, run) = (self.name.to_string(), self.any_run(rng).to_string());
        let name = run.clone();

        let fresh = *rng.pick(&[C::Unspecified, C::Linearizable, C::AtLeast, C::Stale]);
        let consistency = if rng.chance(3) { UNKNOWN_VARIANT } else { fresh.into() };
        let at_least = if fresh == C::AtLeast { self.index } else { 0 };

        let shards = || self.run(&name).into_iter().flat_map(|run| run.shards.keys());
        let shard = any(rng, shards()).filter(|_| rng.chance(90)).map_or("absent".into(), ToString::to_string);
        let rows = if rng.chance(50) { shards().count() } else { self.model.runs().count() };
        let page_size = if rng.chance(25) { near(rng, PAGE) } else { near(rng, rows as u64) } as u32;
        let (is_long, is_large) = (name.len() > NAME, u64::from(page_size) > PAGE);
        let previous = tenant::name(self.number - 1);

        // The RPC, whether the request is invalid, its own fields, and the expected response.
        macro_rules! read {
            ($rpc:literal, $is_invalid:expr, $request:ident { $($fields:tt)* } -> $response:ident, $expected:expr) => {{
                let request = v1::$request { consistency, at_least, $($fields)* };
                let response = wire.call::<v1::$response>(node, $rpc, &request).await;
                let is_invalid = $is_invalid || consistency == UNKNOWN_VARIANT;
                let read = Read { rpc: $rpc, is_stale: fresh == C::Stale, is_invalid };
                self.check_read(wire, read, response.map(|response| (response.read, response)), $expected)
            }};
        }

        match rng.below(11) {
            0 => read!("RunService/GetRun", is_long, GetRunRequest { tenant, run } -> GetRunResponse, |own, seen| {
                Ok(v1::GetRunResponse { run: Some(own.run_view(&name, seen.run.as_ref())?), read: seen.read })
            }),
            1 => {
                let from = if rng.chance(50) || is_long { String::new() } else { run };
                let after = from.clone();
                read!("RunService/ListRuns", is_large, ListRunsRequest { tenant, page_size, after } -> ListRunsResponse, |own, seen| {
                    let mut names: Vec<&str> = own.model.runs().map(|([_, name], _)| &name[..]).collect();
                    names.sort_unstable();
                    let (names, next) = page(names.into_iter(), &from, page_size);
                    let runs = names.iter().enumerate().map(|(row, name)| own.run_view(name, seen.runs.get(row)));
                    Ok(v1::ListRunsResponse { runs: runs.collect::<Result<_, _>>()?, next, read: seen.read })
                })
            }
            2 => {
                let wanted = shard.clone();
                read!("ShardService/GetShard", is_long, GetShardRequest { tenant, run, shard } -> GetShardResponse, |own, seen| {
                    let run = own.existing(&name)?;
                    let shard = run.shards.get(&wanted[..]).ok_or("shard-not-found")?;
                    let shard = Some(views::shard(run, &wanted, shard, seen.shard.as_ref()));
                    Ok(v1::GetShardResponse { shard, read: seen.read })
                })
            }
            3 | 4 => {
                let from = if rng.chance(60) { String::new() } else { shard };
                let only = rng.chance(30).then(|| *rng.pick(&Status::OF_SHARDS));
                let status = if rng.chance(5) { UNKNOWN_VARIANT } else { only.map_or(0, views::shard_status) };
                let (after, omit_metadata) = (from.clone(), rng.chance(30));
                read!(
                    "ShardService/ListShards",
                    is_long || is_large || status == UNKNOWN_VARIANT,
                    ListShardsRequest { tenant, run, page_size, after, status, omit_metadata } -> ListShardsResponse,
                    |own, seen| {
                        let run = own.existing(&name)?;
                        let listed = run.shards.iter().filter(|(_, shard)| only.is_none_or(|only| only == shard.status));
                        // A page also ends at 1 MiB, which the service counts in another encoding.
                        let size = if seen.encoded_len() > 900_000 { page_size.min(seen.shards.len() as u32) } else { page_size };
                        let (names, next) = page(listed.map(|(name, _)| &name[..]), &from, size);
                        let view = |(row, name): (usize, &str)| {
                            let view = views::shard(run, name, &run.shards[name], seen.shards.get(row));
                            if omit_metadata { v1::Shard { metadata: Vec::new(), ..view } } else { view }
                        };
                        let shards = names.into_iter().enumerate().map(view).collect();
                        Ok(v1::ListShardsResponse { shards, next, read: seen.read, fence_offset: seen.fence_offset })
                    }
                )
            }
            5 => {
                let name = if rng.chance(70) { "pool".to_owned() } else { name };
                let caller = values::worker(rng);
                let is_invalid = name.len() > NAME || caller.len() > values::WORKER;
                let (run, worker) = (name.clone(), caller.to_string());
                read!("PoolService/GetPool", is_invalid, GetPoolRequest { tenant, run, worker } -> GetPoolResponse, |own, seen| {
                    let run = Some(own.existing(&name)?).filter(|run| run.kind == Kind::Pool).ok_or("wrong-run-kind")?;
                    let mut pool = views::pool(run, &caller, own.moment(), seen.read);
                    // Their order is unspecified.
                    pool.removing.sort_by_key(|name| seen.removing.iter().position(|other| other == name));
                    Ok(pool)
                })
            }
            6 | 7 => read!("QuotaService/GetQuota", false, GetQuotaRequest { tenant } -> QuotasResponse, |own, seen| {
                Ok(v1::QuotasResponse { tenants: vec![own.quota_view(seen)], next: String::new(), ..seen.clone() })
            }),
            // The first row after the previous tenant is this one, if it is listed.
            8 => {
                read!("QuotaService/ListQuotas", false, ListQuotasRequest { page_size: 1, after: previous } -> QuotasResponse, |own, seen| {
                    let is_own = seen.tenants.iter().any(|row| *row.tenant == *own.name) || own.model.runs().next().is_some();
                    let tenants = if is_own { vec![own.quota_view(seen)] } else { seen.tenants.clone() };
                    Ok(v1::QuotasResponse { tenants, ..seen.clone() })
                })
            }
            9 => {
                read!("ClusterService/ListTenants", false, ListTenantsRequest { page_size: 1, after: previous } -> ListTenantsResponse, |own, seen| {
                    let (runs, shards) = (own.model.runs().count() as u64, own.model.shards().map(|(_, shard)| shard).collect::<Vec<_>>());
                    let row = v1::Tenant { tenant: own.name.to_string(), runs, counts: views::counts(shards.into_iter()) };
                    let others = seen.tenants.iter().filter(|row| *row.tenant > *own.name).cloned().collect();
                    Ok(v1::ListTenantsResponse { tenants: if runs > 0 { vec![row] } else { others }, ..seen.clone() })
                })
            }
            _ => self.watch(wire, rng, node, &name).await,
        }
    }

    /// Opens a watch, sends one request for its run, and checks the messages. The watch of an ended run must end.
    async fn watch(&mut self, wire: &mut Wire, rng: &mut Stream, node: usize, name: &str) -> Outcome<()> {
        let expected = |own: &Tenant, seen: &v1::WatchRunResponse| {
            Ok(v1::WatchRunResponse { run: Some(own.run_view(name, seen.run.as_ref())?), read: seen.read })
        };
        let request = v1::WatchRunRequest { tenant: self.name.to_string(), run: name.into() };
        let (first, rest) = match wire.open::<v1::WatchRunResponse>(node, WATCH, &request).await {
            Ok((first, rest)) => (Ok((first.read, first)), Some(rest)),
            Err(failed) => (Err(failed), None),
        };
        let read = Read { rpc: WATCH, is_stale: false, is_invalid: name.len() > NAME };
        self.check_read(wire, read, first, expected)?;
        let Some(mut rest) = rest else { return Ok(()) };
        let has_ended = self.run(name).is_some_and(|run| run.status.is_over());
        if !has_ended {
            let request = self.draw_in(rng, name);
            if !self.mutate(wire, rng, request).await? {
                return Ok(());
            }
        }
        let Ok(Ok(Some(next))) = timeout(WATCH_WAIT, rest.message()).await else { return Ok(()) };
        if has_ended {
            return Err(Failed::wrong(format!("the watch of {name} continues after the run has ended")));
        }
        let next: v1::WatchRunResponse = decode(next)?;
        self.check_read(wire, Read { is_stale: true, ..read }, Ok((next.read, next)), expected)
    }

    fn check_read<R: Debug + Default + PartialEq>(
        &mut self,
        wire: &Wire,
        Read { rpc, is_stale, is_invalid }: Read,
        response: Outcome<(Option<v1::ReadInfo>, R)>,
        expected: impl FnOnce(&Tenant, &R) -> Expected<R>,
    ) -> Outcome<()> {
        let wrong = |problem: String| Err(Failed::wrong(format!("{rpc}: {problem}")));
        let (position, seen) = match response {
            Ok((read, response)) => (read.map(|read| (read.applied_index, read.lease_clock_ms)), Ok(response)),
            Err(Failed::Rejected(error)) => (place(&error), Err(refusal(&error))),
            // A read changes nothing.
            Err(Failed::Unknown) => return Err(Failed::NotServed),
            Err(other) => return Err(other),
        };

        let expected = match position {
            _ if is_invalid => Err("invalid-argument"),
            None => return wrong(format!("the response has no log position: {}", tenant::brief(&format!("{seen:?}")))),
            Some((index, _)) if index < self.index && is_stale => return Ok(()),
            Some((index, _)) if index < self.index => {
                let problem = format!("it read entry {index}, after entry {} was in a response", self.index);
                return Err(Failed::Wrong(Some(S8), format!("{rpc}: {S8}: {problem}")));
            }
            Some(position) => {
                self.advance(position);
                expected(self, seen.as_ref().unwrap_or(&R::default()))
            }
        };

        let expected = expected.map_err(str::to_owned);
        if seen != expected {
            return wrong(format!("at entry {}, {}", self.index, difference(&seen, &expected)));
        }
        wire.count(seen.is_ok().then_some(rpc));
        Ok(())
    }

    fn existing(&self, name: &str) -> Expected<&Run> {
        self.run(name).ok_or("run-not-found")
    }

    fn run_view(&self, name: &str, seen: Option<&v1::Run>) -> Expected<v1::Run> {
        let texts = self.texts.get(name).cloned().unwrap_or_default();
        Ok(views::run(name, self.existing(name)?, texts, self.moment(), seen))
    }

    /// The default byte quota depends on the nodes' memory.
    fn quota_view(&self, seen: &v1::QuotasResponse) -> v1::TenantQuota {
        let (model, quotas) = (&self.model, self.model.quotas());
        let (shards, runs) = (model.shards().count() as u64, model.runs().count() as u64);
        v1::TenantQuota {
            tenant: self.name.to_string(),
            used: Some(v1::Amounts { bytes: Some(model.bytes()), shards: Some(shards), runs: Some(runs) }),
            quota: Some(v1::Amounts {
                bytes: quotas.bytes(&self.name).or(seen.tenant_default.and_then(|default| default.bytes)),
                shards: Some(quotas.shards(&self.name)),
                runs: Some(quotas.runs(&self.name)),
            }),
        }
    }
}

/// The names on a page, and the response's `next`.
fn page<'a>(sorted: impl Iterator<Item = &'a str>, after: &str, size: u32) -> (Vec<&'a str>, String) {
    let mut rest = sorted.filter(|name| *name > after);
    let names: Vec<&str> = rest.by_ref().take(if size == 0 { 100 } else { size as usize }).collect();
    let next = rest.next().and(names.last()).map(ToString::to_string).unwrap_or_default();
    (names, next)
}
