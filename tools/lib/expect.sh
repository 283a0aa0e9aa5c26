# shellcheck shell=bash
# Assertions for scripts that run with `set -e`.

# expect CODE TEXT COMMAND...: the command exits with CODE, and its stdout or stderr contains TEXT.
expect() {
    local expected=$1 text=$2 output code=0
    shift 2
    output=$(trap - ERR; "$@" 2>&1) || code=$?
    [[ $code == "$expected" && $output == *"$text"* ]] && return
    printf '%s\nexpected exit code %s and "%s", got exit code %s from: %s\n' "$output" "$expected" "$text" "$code" "$*" >&2
    return 1
}

# eventually COMMAND...: the command succeeds within two minutes.
eventually() {
    local deadline=$((SECONDS + 120))
    while [[ $SECONDS -lt $deadline ]]; do
        "$@" >/dev/null 2>&1 && return
        sleep 1
    done
    "$@"
}
