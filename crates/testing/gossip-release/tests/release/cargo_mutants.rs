//! The tier `cargo-mutants`, with a stub of the tool.

use crate::checkout::Checkout;

/// The stub lists nine mutations, and writes the selected ones to the file `outcome`. Like the tool, it also runs a tenth, which
/// `--re` does not filter, unless an earlier run has caught it.
fn checkout(outcome: &str) -> Checkout {
    let checkout = Checkout::new();
    let script = r#"
        list() { for n in {1..9}; do echo "a.rs:$n:1: replace + with * in f"; done; }
        field='a.rs:10:1: delete field x from struct S expression in f'
        [[ $* != *--version* ]] || exit 0
        [[ $* != *--list* ]] || { list; echo "$field"; exit 0; }
        mkdir -p out/cargo-mutants/mutants.out && cd out/cargo-mutants/mutants.out && touch {caught,missed,timeout,unviable}.txt
        [[ $* == *--iterate* ]] && grep -qxF "$field" previously_caught.txt || echo "$field" >>OUTCOME
        while shift; do [[ $1 != --re ]] || list | grep -E "$2" >>OUTCOME; done"#;
    checkout.script("path/cargo-mutants", &script.replace("OUTCOME", outcome));
    checkout
}

#[test]
fn the_seed_selects_the_sample() {
    let checkout = checkout("caught.txt");
    let sample = |seed: u32| {
        checkout.expect(0, &format!("NIGHTLY_SEED={seed} NIGHTLY_MUTATIONS=3 tools/nightly cargo-mutants"));
        checkout.read("out/cargo-mutants/mutants.out/caught.txt")
    };
    let first = sample(1);
    assert_eq!(checkout.rows_in("out").len(), 3);
    assert_eq!(sample(1), first);
    assert_ne!(sample(2), first);
}

#[test]
fn a_survivor_fails_and_a_mutation_without_a_result_is_unknown() {
    let survivor = checkout("missed.txt");
    survivor.expect(1, "tools/nightly cargo-mutants");
    survivor.assert_row("cargo-mutants|a.rs:1:1: replace + with * in f|-|-|7|MISSED|*");
    let untried = checkout("/dev/null");
    untried.expect(2, "tools/nightly cargo-mutants");
    untried.assert_row("cargo-mutants|remaining tests|*|only 0 of 9 have a result|*");
}

#[test]
fn a_sample_in_which_nothing_compiles_is_unknown() {
    let checkout = checkout("unviable.txt");
    checkout.expect(2, "tools/nightly cargo-mutants");
    checkout.assert_row("cargo-mutants|*|*no mutation compiled*|*");
}
