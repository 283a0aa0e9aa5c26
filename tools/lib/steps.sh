# shellcheck shell=bash
# The steps of a long test. Each is timed and listed at the end, and a failure does not stop the following steps.

# Each item is result|seconds|name|detail.
steps=() begun=0 passed=0 failed=0 skipped=0 strict=no result_file='' blocked='' failures=''
# The names of the steps that --strict may skip, each between two |, and the number of other skipped steps.
may_skip='|' forbidden_skips=0

# read_options ARGUMENTS...: the options of tools/test.
# shellcheck disable=SC2034 # for that script
read_options() {
    part=quick
    while [[ $# -gt 0 ]]; do
        case $1:${2+value} in
            --all:* | --rest:*) part=${1#--} && shift ;;
            --install:*) may_install=yes && shift ;;
            --strict:*) strict=yes && shift ;;
            --may-skip:value) may_skip+="$2|" && shift 2 ;;
            --result-file:value) result_file=$2 && shift 2 ;;
            *) echo "$0: $1: the options are --all, --rest, --install, --strict, --may-skip STEP and --result-file FILE" >&2 && exit 254 ;;
        esac
    done
    [[ $strict:$part != yes:quick ]] || part=all
    # Fails early, and replaces an earlier result.
    [[ -z $result_file ]] || : >"$result_file" || exit 254
}

# step NAME COMMAND...: its output goes to a log, and is printed only if it fails.
step() {
    local name=$1 log=target/test-logs/${1//[^[:alnum:]]/-}.log code=0
    shift
    [[ -z $blocked ]] || { skip "$name" "$blocked" && return 1; }
    printf '== %s (%s)\n' "$name" "$log"
    mkdir -p "${log%/*}"
    begun=$SECONDS
    "$@" >"$log" 2>&1 || code=$?
    record "$name" "$code"

    if [[ $code != 0 ]]; then
        cat "$log"
        failures+=$'\n'"FAILED: $name: $*"$'\n'$(failures_in "$log" | cut -c1-400)$'\n'
    fi
    return "$code"
}

# failures_in LOG: each failed Rust test with the start of its message, or else the end of the log.
failures_in() {
    local start="^(---- .* stdout ----$|thread '.* panicked at|Error: )"
    sed -n '/^failures:$/,/^test result:/p' "$1" | grep -E -A2 --no-group-separator "$start" | grep . || tail -n 20 "$1"
}

# record NAME CODE: the result of the step that started at $begun.
record() {
    if [[ $2 == 0 ]]; then
        passed=$((passed + 1)) && steps+=("passed|$((SECONDS - begun))|$1|")
    else
        failed=$((failed + 1)) && steps+=("failed|$((SECONDS - begun))|$1|exit $2")
    fi
}

# run_steps ALL [NAME...]: runs the function check_NAME as a step for each name, by default for each word of ALL. Then exits.
run_steps() {
    local all=$1 name
    shift
    # shellcheck disable=SC2086 # a list of words
    [[ $# -gt 0 ]] || set -- $all
    for name in "$@"; do
        [[ " $all " == *" $name "* ]] || { echo "$0: $name: the steps are $all" >&2 && exit 254; }
    done
    for name in "$@"; do
        printf '\n== %s\n' "$name"
        begun=$SECONDS
        # `set -e` has no effect inside a condition such as the one in `step`, so the function runs outside of it.
        (set -eE; trap 'echo "failed at line $LINENO: $BASH_COMMAND" >&2' ERR; "check_${name//-/_}")
        record "$name" "$?"
    done
    finish
}

# skip NAME WHY
skip() {
    printf 'skipped: %s (%s)\n' "$1" "$2"
    skipped=$((skipped + 1)) && steps+=("skipped|0|$1|$2")
    [[ $may_skip == *"|$1|"* ]] || forbidden_skips=$((forbidden_skips + 1))
}

# skip_the_rest WHY: every later step is listed as skipped.
skip_the_rest() { blocked=$1; }

json_string() { printf '"%s"' "$(tr '[:cntrl:]' ' ' < <(printf %s "$1") | sed 's/["\\]/\\&/g')"; }

# Lists the steps, writes the result file, and exits.
finish() {
    local line result seconds name detail json=''
    printf '\n'
    for line in "${steps[@]}"; do
        IFS='|' read -r result seconds name detail <<<"$line"
        printf '%-8s %5d s  %s\n' "${result/failed/FAILED}" "$seconds" "$name${detail:+ ($detail)}"
        json+="${json:+,}"$'\n'"  {\"name\": $(json_string "$name"), \"result\": \"$result\", \"detail\": $(json_string "$detail"), \"seconds\": $seconds}"
    done
    printf '%-8s %5d s\n\n%d passed, %d failed, %d skipped\n' total "$SECONDS" "$passed" "$failed" "$skipped"
    [[ -z $result_file ]] || printf '{"steps": [%s\n]}\n' "$json" >"$result_file" || exit 1
    printf %s "$failures"
    [[ $failed == 0 ]] || exit 1
    if [[ $strict == yes && $forbidden_skips != 0 ]]; then
        echo "$0: --strict does not allow $forbidden_skips of the skipped steps" >&2
        exit 1
    fi
    exit 0
}
