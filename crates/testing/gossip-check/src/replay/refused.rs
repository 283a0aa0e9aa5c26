//! Checks that a call which definitely failed had no effect. That needs a recorder that can read the log.

use std::collections::HashSet;

use super::events::unheard;
use crate::findings::Broken;
use crate::guarantees::Invariant::L;
use crate::history::{Call, name};

/// The recorder attaches an effect to the first call with its op id, so any call with that op id may explain it.
pub(super) fn check(calls: &[Call<'_>], found: &mut Vec<Broken>) {
    let key = |at: usize| calls[at].input("run").map(name).zip(calls[at].op_id());
    let effect = |at: usize| Some((at, unheard(&calls[at])?.first()?.get("index")?.as_i64()?));
    let effects: Vec<(usize, i64)> = (0..calls.len()).filter_map(effect).collect();
    if effects.is_empty() {
        return;
    }
    let possible: HashSet<_> = (0..calls.len()).filter(|&at| calls[at].ok() || calls[at].open()).map(key).collect();
    for (at, index) in effects.into_iter().filter(|(at, _)| !possible.contains(&key(*at))) {
        let what = format!("the call took effect in entry {index}, although every attempt definitely failed");
        found.push(Broken::new(L, what, [&calls[at]]));
    }
}
