//! Computes each member's share of a pool. All members run this on the same data, so they need no coordinator.

use crate::values::types::PoolMember;

/// The number of items that each member should have. Shares differ by at most one, except where a
/// capacity is lower. The larger shares go to members that already have that many, then to the
/// oldest, so that as few items as possible move.
pub(super) fn shares(items: u64, members: &[PoolMember]) -> Vec<u64> {
    let up_to = |level: u64, member: &PoolMember| member.capacity.map_or(level, |capacity| level.min(capacity.into()));
    let total = |level: u64| members.iter().map(|member| up_to(level, member)).fold(0, u64::saturating_add);
    // The highest level up to which every member can be filled.
    let (mut level, mut too_high) = (0, items.saturating_add(1));
    while too_high - level > 1 {
        let middle = level + (too_high - level) / 2;
        if total(middle) <= items { level = middle } else { too_high = middle }
    }
    let mut shares: Vec<u64> = members.iter().map(|member| up_to(level, member)).collect();
    let mut with_room: Vec<usize> = (0..members.len()).filter(|at| up_to(level + 1, &members[*at]) > level).collect();
    with_room.sort_by_key(|at| members[*at].held <= level);
    for at in with_room.into_iter().take(usize::try_from(items - total(level)).unwrap_or(usize::MAX)) {
        shares[at] += 1;
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(held_and_capacities: &[(u64, Option<u32>)]) -> Vec<PoolMember> {
        held_and_capacities
            .iter()
            .map(|&(held, capacity)| PoolMember { worker: String::new(), capacity, held })
            .collect()
    }

    #[test]
    fn a_capped_member_leaves_its_excess_to_the_others() {
        assert_eq!(shares(10, &members(&[(0, Some(1)), (0, None), (0, None)])), [1, 5, 4]);
        assert_eq!(shares(10, &members(&[(0, Some(2)), (0, Some(3))])), [2, 3]);
        assert_eq!(shares(0, &members(&[(3, None)])), [0]);
        assert!(shares(5, &[]).is_empty());
    }

    #[test]
    fn shares_are_equal_within_one_and_no_other_such_shares_move_fewer_items() {
        for code in 0..6_u64.pow(4) {
            let held = [code % 6, code / 6 % 6, code / 36 % 6];
            let items = held.iter().sum::<u64>() + code / 216;
            let shares = shares(items, &members(&held.map(|held| (held, None))));
            assert_eq!(shares.iter().sum::<u64>(), items);
            assert!(shares.iter().all(|share| [items / 3, items.div_ceil(3)].contains(share)), "{held:?}: {shares:?}");
            let moves =
                |shares: &[u64]| held.iter().zip(shares).map(|(held, share)| held.saturating_sub(*share)).sum::<u64>();
            for turn in 1..3 {
                let mut other = shares.clone();
                other.rotate_left(turn);
                assert!(moves(&shares) <= moves(&other), "{held:?}: {shares:?}");
            }
        }
    }
}
