//! Recognizes a variable whose name is nearly one of the node's.
//!
//! An unknown name alone is no mistake: clients, tools and Kubernetes also set variables that begin with `GOSSIP_`.

use strsim::osa_distance;

const PREFIX: &str = "GOSSIP";

/// The variables of clients that resemble a node's.
const CLIENT_VARIABLES: [&str; 1] = ["GOSSIP_TOKEN_FILE"];

/// Without the prefix, a name that begins with one of these words probably belongs to another program.
const COMMON_WORDS: [&str; 5] = ["HTTP", "LOG", "METRICS", "TLS", "TOKEN"];

/// A name may have one typo, and another one for each this many letters after the prefix.
const LETTERS_PER_TYPO: usize = 6;

/// The one of the node's `variables` that was probably meant by `name`, which is not among them.
pub(super) fn intended<'a>(name: &str, value: &str, variables: &[&'a str]) -> Option<&'a str> {
    if CLIENT_VARIABLES.contains(&name) || is_service_address(name, value) {
        return None;
    }

    let given = words(name);
    let candidates = variables.iter().filter_map(|variable| Some((difference(&given, &words(variable))?, *variable)));
    candidates.min().map(|(_, variable)| variable)
}

/// For a service `gossip-metrics`, Kubernetes sets `GOSSIP_METRICS_PORT=tcp://…`. Its other variables, such as
/// `GOSSIP_METRICS_SERVICE_HOST`, add at least two words, and so resemble none of the node's.
fn is_service_address(name: &str, value: &str) -> bool {
    name.ends_with("_PORT") && value.contains("://")
}

/// The words of a name in upper case, whatever separates them.
fn words(name: &str) -> Vec<String> {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.map(str::to_ascii_uppercase).collect()
}

/// How much two similar names differ. The order decides between several candidates.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Difference {
    words: usize,
    letters: usize,
}

/// Returns `None` unless `given` is a near miss of `own`.
fn difference(given: &[String], own: &[String]) -> Option<Difference> {
    let setting = own.get(1..)?;
    let corrected = correct_prefix(given);
    let own_letters = own.concat();
    // The correction may drop letters, as from GOSSIPDATA.
    let letters = osa_distance(&given.concat(), &own_letters).min(osa_distance(&corrected.concat(), &own_letters));

    let has_typos = letters <= 1 + setting.concat().len() / LETTERS_PER_TYPO;
    let extends_last_word = corrected.len() == own.len() && corrected.concat().starts_with(&own_letters);
    let lacks_prefix = given == setting && setting.len() > 1 && !COMMON_WORDS.contains(&setting[0].as_str());
    if has_typos || extends_last_word || lacks_prefix {
        return Some(Difference { words: 0, letters });
    }
    Some(Difference { words: differing_words(&corrected, own)?, letters })
}

/// Replaces words such as `GOSIP` and `GOSSIPRS` with the prefix.
fn correct_prefix(words: &[String]) -> Vec<String> {
    let is_prefix = |word: &str| word.starts_with(PREFIX) || osa_distance(word, PREFIX) <= 2;
    words.iter().map(|word| if is_prefix(word) { PREFIX.to_owned() } else { word.clone() }).collect()
}

/// Counts the differing words, in any order, if one was added, one was omitted, or the last one was replaced.
fn differing_words(given: &[String], own: &[String]) -> Option<usize> {
    let added = given.iter().filter(|word| !own.contains(word)).count();
    let omitted: Vec<&String> = own.iter().filter(|word| !given.contains(word)).collect();
    let is_near = match omitted[..] {
        [] => added <= 1,
        // The prefix and another word must remain.
        [word] if word != PREFIX && own.len() > 2 => added == 0 || (added == 1 && own.last() == Some(word)),
        _ => false,
    };
    is_near.then_some(added + omitted.len())
}
