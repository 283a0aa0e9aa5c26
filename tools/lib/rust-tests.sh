# shellcheck shell=bash
# The four groups of Rust tests. `make test` runs the first, and `make test-all` adds the others.
# Each function passes its arguments to the test programs.

export CARGO_TARGET_DIR=$PWD/target

# The ignored tests of these programs are sweeps and nodes under load, which need the optimized build. Tests of planted bugs
# are also here, in modules that are named `mutants`.
optimized_programs=('--test='{consensus,coordination,gossip,judge,maelstrom,service,simulator})
optimized_dir=$CARGO_TARGET_DIR/mutants

# The tests of the nightly runner take a minute, and test no code of the service. All of them count as slow.
runner_program=--test=release

# optimized_cargo COMMAND ARGUMENT...: the second build, which can plant bugs. It reuses the libraries of the first.
optimized_cargo() {
    CARGO_BUILD_BUILD_DIR=$CARGO_TARGET_DIR cargo "$1" --locked --workspace --features mutants \
        --config tools/optimized.toml --target-dir "$optimized_dir" "${@:2}"
}

build_optimized() { optimized_cargo build "${optimized_programs[@]}" --bin=gossip{-worker,-scan,ctl}; }

# Prints `--test=NAME` for each test program of the workspace, except that of the nightly runner.
test_programs() {
    local file
    for file in crates/{,apps/,testing/}gossip-*/tests/{*.rs,*/main.rs}; do
        if [[ -f $file && $file != */gossip-client-sim/* ]]; then
            echo "--test=$(basename "${file%/main.rs}" .rs)"
        fi
    done | sort -u | sed "/^$runner_program$/d"
}

# run_buffered SELECTION ARGUMENT...: runs the tests that one option of `cargo test` selects, and then prints all of their output.
run_buffered() {
    local output code=0
    output=$(cargo test --locked --workspace --no-fail-fast "$1" -- "${@:2}" 2>&1) || code=1
    # Locking an existing folder needs no temporary file.
    flock tools/lib cat <<<"$output"
    return "$code"
}

# These tests mostly wait for processes and timers. So several share a processor, and several programs run at once.
quick_tests() (
    export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) + 4))}
    export -f run_buffered
    { echo --lib && test_programs && printf '%s\n' --bins --doc; } |
        xargs --max-procs="${TEST_PROGRAMS:-2}" -I{} bash -c 'run_buffered "$@"' - {} "$@"
)

slow_tests() {
    local program programs=() code=0
    for program in $(test_programs); do
        [[ " ${optimized_programs[*]} " == *" $program "* ]] || programs+=("$program")
    done
    cargo test --locked --workspace --no-fail-fast --lib --bins "${programs[@]}" -- --ignored "$@" || code=1
    cargo test --locked --workspace "$runner_program" -- --include-ignored "$@" || code=1
    return "$code"
}

sweeps() { optimized_cargo test --no-fail-fast "${optimized_programs[@]}" -- --ignored "$@"; }

planted_bug_tests() { optimized_cargo test --no-fail-fast "${optimized_programs[@]}" -- mutants:: "$@"; }

# list_tests COMMAND...: prints `PROGRAM TEST` for each test that the command selects, including ignored ones.
list_tests() {
    CARGO_TERM_COLOR=never CARGO_TERM_QUIET=false CARGO_TERM_VERBOSE=false "$@" --list 2>&1 | awk '
        $1 == "Running" || $1 == "Doc-tests" { program = $NF; gsub(/.*\/|-[0-9a-f]+\)$/, "", program) }
        sub(/: test$/, "") { print program, $0 }' | sort
}

# tests_run_by GROUP: like list_tests, for a group that does not run ignored tests.
tests_run_by() { comm -23 <(list_tests "$1") <(list_tests "$1" --ignored); }

# Fails unless each test of the two builds is in exactly one group.
check_groups() {
    local plain optimized grouped program
    plain=$(list_tests cargo test --locked --workspace --) || return
    optimized=$(list_tests optimized_cargo test "${optimized_programs[@]}" --) || return
    [[ -n $plain && -n $optimized ]] || { echo 'no test was listed' >&2 && return 1; }
    grouped=$(tests_run_by quick_tests; list_tests slow_tests; list_tests sweeps; tests_run_by planted_bug_tests)
    if ! diff <(sort -u <<<"$plain"$'\n'"$optimized") <(sort <<<"$grouped"); then
        echo 'the tests marked < are in no group, and those marked > are in two' >&2
        return 1
    fi
    # The second build compiles only some test programs, so it cannot list the planted bugs of others.
    for program in $(grep -rlF 'feature = "mutants"' crates/{,apps/,testing/}gossip-*/tests | sed -E 's,.*/tests/([^/.]+).*,\1,'); do
        [[ " ${optimized_programs[*]} " == *" --test=$program "* ]] || { echo "add $program to optimized_programs" >&2 && return 1; }
    done
    if grep -r -C1 'cfg(.*feature = "mutants"' crates/{,apps/,testing/}gossip-*/src | grep -E '#\[((tokio::)?test|cfg\(.*\btest\b)'; then
        echo 'a test of a planted bug must be in one of optimized_programs, not a unit test' >&2
        return 1
    fi
    echo "each of $(wc -l <<<"$grouped") tests is in exactly one group"
}
