//! The part `cargo-mutants`, with a stub of the tool.

use crate::checkout::Checkout;

/// The stub lists nine mutations, and writes the selected ones to the file `outcome`. Like the tool, it also runs a
/// tenth, which `--re` does not filter, unless an earlier run has caught it.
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
fn a_survivor_fails_only_if_it_was_caught_before() {
    let checkout = checkout("");
    // The stub makes the same change to each line with a `+`, and catches it on the lines that match `caught`.
    let night = |code, source: &str, caught: &str| {
        checkout.write("a.rs", source);
        let script = r#"
            list() { grep -n "$1" a.rs | sed 's/:.*/:1: replace + with * in f/; s/^/a.rs:/'; }
            [[ $* != *--version* ]] || exit 0
            [[ $* != *--list* ]] || { list +; exit 0; }
            out=out/cargo-mutants/mutants.out && touch $out/{timeout,unviable}.txt
            list CAUGHT >$out/caught.txt; list + | grep -vxFf $out/caught.txt >$out/missed.txt"#;
        checkout.script("path/cargo-mutants", &script.replace("CAUGHT", caught));
        checkout.expect(code, "tools/nightly cargo-mutants");
    };
    let source = "kept + 1\nlost + 1\n";
    night(0, source, "kept");
    checkout.assert_row("cargo-mutants|a.rs:2:1: replace + with * in f|-|-|7|survived|#|-|new survivor: *");
    night(0, &format!("\n{source}"), "kept");
    checkout.assert_row("cargo-mutants|a.rs:3:1: *|survived|#|-|it also survived *");
    night(0, source, "+");
    for _ in 0..2 {
        night(1, &format!("\n\n{source}"), "kept");
        checkout.assert_row("cargo-mutants|a.rs:4:1: *|MISSED|*");
    }
    checkout.write("target/mutation-history.json", "damaged");
    night(2, source, "+");
}

#[test]
fn a_sample_without_a_caught_mutation_or_without_results_is_unknown() {
    let survivors = checkout("missed.txt");
    survivors.expect(2, "tools/nightly cargo-mutants");
    survivors.assert_row("cargo-mutants|entire part|*|no mutation was caught*");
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
