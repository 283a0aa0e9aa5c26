# shellcheck shell=bash

# simulation_cargo COMMAND ARGUMENT...: Cargo for gossip-client-sim. Its server and client have no operating system, so
# the program goes to target/client-sim. It reuses the libraries of the usual builds.
simulation_cargo() {
    # The excluded packages would add the core's simulator, and with it the scanner.
    CARGO_BUILD_BUILD_DIR=$PWD/target ${CARGO:-cargo} "$1" --locked --target-dir target/client-sim \
        --workspace --exclude gossip-sim --exclude gossip-bench --features simulation "${@:2}"
}
