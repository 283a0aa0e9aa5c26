//! Items that are computed from their position: integers, days and ranges of UUIDs.

use gossip_common::job::{Job, Kind};
use time::{Date, Month};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sequence {
    /// `width` keeps the leading zeros of `001..500`.
    Ids {
        first: i128,
        width: usize,
    },
    Dates {
        first: Date,
    },
    Uuids {
        ranges: u64,
    },
}

impl Sequence {
    /// Parses `FROM..TO` or `FROM..=TO`. Also returns the number of items.
    pub(crate) fn ids(text: &str) -> Result<(Sequence, u64), String> {
        let (from, to) =
            bounds(text, "1..1001 or 1..=1000", |bound| bound.parse::<i128>().ok(), |id| id.checked_add(1))?;
        let items = to.checked_sub(from).and_then(|items| u64::try_from(items).ok());
        let items = items.ok_or_else(|| format!("{text} has more than {} ids", u64::MAX))?;
        let digits = text.split("..").next().unwrap_or_default().trim();
        let width = if digits.starts_with('0') { digits.len() } else { 0 };
        Ok((Sequence::Ids { first: from, width }, items))
    }

    /// Parses `FROM..TO` or `FROM..=TO`. Also returns the number of items.
    pub(crate) fn dates(text: &str) -> Result<(Sequence, u64), String> {
        let (from, to) = bounds(text, "2024-01-01..2025-01-01 or 2024-01-01..=2024-12-31", date, Date::next_day)?;
        Ok((Sequence::Dates { first: from }, (to - from).whole_days().unsigned_abs()))
    }

    /// Returns `None` for a list.
    pub(crate) fn of(job: &Job) -> Result<Option<Sequence>, String> {
        let (sequence, items) = match job.kind {
            Kind::Lines | Kind::Csv | Kind::Jsonl => return Ok(None),
            Kind::Ids => Sequence::ids(&job.input)?,
            Kind::Dates => Sequence::dates(&job.input)?,
            Kind::Uuids => (Sequence::Uuids { ranges: job.items.max(1) }, job.items),
        };
        if items == job.items { Ok(Some(sequence)) } else { Err("the job's metadata is inconsistent".into()) }
    }

    /// The value at `position`, which may be one past the last item.
    pub(crate) fn value(self, position: u64) -> String {
        match self {
            Sequence::Ids { first, width } => format!("{:0width$}", first + i128::from(position)),
            Sequence::Dates { first } => (first + time::Duration::days(position.cast_signed())).to_string(),
            // The last bound is the reserved "max" UUID, which no generator produces.
            Sequence::Uuids { ranges } if position >= ranges => uuid(u128::MAX),
            Sequence::Uuids { ranges } => uuid(((u128::from(position) << 64) / u128::from(ranges)) << 64),
        }
    }
}

/// Returns the first value, and the one after the last.
fn bounds<T: Ord>(
    text: &str,
    example: &str,
    parse: impl Fn(&str) -> Option<T>,
    next: impl Fn(T) -> Option<T>,
) -> Result<(T, T), String> {
    let invalid = || format!("{text:?} is not a valid FROM..TO, such as {example}");
    let (from, to) = text.split_once("..").ok_or_else(invalid)?;
    let (to, rule) = match to.strip_prefix('=') {
        Some(last) => (parse(last.trim()).and_then(next), "TO must not be less than FROM"),
        None => (parse(to.trim()), "TO is excluded, and must be greater than FROM. FROM..=TO includes it"),
    };
    let (from, to) = parse(from.trim()).zip(to).ok_or_else(invalid)?;
    if from < to { Ok((from, to)) } else { Err(format!("{text} is empty: {rule}")) }
}

fn date(text: &str) -> Option<Date> {
    let [year, month, day] = text.split('-').collect::<Vec<_>>()[..] else { return None };
    let year = year.parse().ok().filter(|_| year.len() == 4)?;
    Date::from_calendar_date(year, Month::try_from(month.parse::<u8>().ok()?).ok()?, day.parse().ok()?).ok()
}

fn uuid(number: u128) -> String {
    let digits = format!("{number:032x}");
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends((sequence, items): (Sequence, u64)) -> String {
        format!("{items}: {} {} {}", sequence.value(0), sequence.value(items - 1), sequence.value(items))
    }

    #[test]
    fn ids_are_numbers() {
        assert_eq!(ends(Sequence::ids("50000..100000").unwrap()), "50000: 50000 99999 100000");
        assert_eq!(ends(Sequence::ids("01..=99").unwrap()), "99: 01 99 100");
        assert_eq!(ends(Sequence::ids("-2..1").unwrap()), "3: -2 0 1");
        assert_eq!(ends(Sequence::ids("008..100").unwrap()), "92: 008 099 100");
        assert_eq!(Sequence::ids("0..18446744073709551615").unwrap().1, u64::MAX);
        for text in
            ["5..5", "9..1", "1..", "1-5", "5..=4", "1..==5", "1...5", "1,000..2,000", "-1..18446744073709551615"]
        {
            assert!(Sequence::ids(text).unwrap_err().contains(text), "{text}");
        }
    }

    #[test]
    fn dates_follow_the_calendar() {
        assert_eq!(ends(Sequence::dates("2024-02-01..2024-03-01").unwrap()), "29: 2024-02-01 2024-02-29 2024-03-01");
        for text in ["2023-02-29..2023-03-05", "24-01-01..24-02-01", "2024-01..2024-02", "2024-01-01..2024-01-01"] {
            assert!(Sequence::dates(text).is_err(), "{text}");
        }
    }

    #[test]
    fn uuid_ranges_cover_the_whole_space() {
        let tail = "-0000-0000-0000-000000000000";
        let expected = format!("4096: 00000000{tail} fff00000{tail} ffffffff-ffff-ffff-ffff-ffffffffffff");
        assert_eq!(ends((Sequence::Uuids { ranges: 4_096 }, 4_096)), expected);
        let finest = Sequence::Uuids { ranges: u64::MAX };
        assert!(finest.value(u64::MAX - 2) < finest.value(u64::MAX - 1));
    }
}
