# shellcheck shell=bash
# gossip-client re-exports types that are generated from the protobuf contract. Programs construct and match them, so even a
# new field or enum value breaks its API. cargo-semver-checks does not follow re-exports from other crates.

# list_reexports CHECKOUT: one line for each type of another gossip crate that the client exports, as `PATH PUBLIC_NAME`.
list_reexports() {
    local source=$1/crates/gossip-client/src statement module names name
    find "$source" -name '*.rs' -exec cat {} + | tr -d '\n' | grep -oE 'pub use gossip_[^;]+' | while read -r _ _ statement; do
        module=${statement%::*}
        IFS=, read -ra names < <(tr -d '{}' <<<"${statement##*::}" | sed -E 's/ +as +/=/g; s/ //g')
        for name in "${names[@]}"; do
            if grep -qw -- "${name#*=}" "$source/lib.rs"; then
                echo "$module::${name%=*} ${name#*=}"
            fi
        done
    done
}

# definition CHECKOUT TYPE: a protobuf type and all types that it contains, without comments.
definition() {
    buf build "$1/crates/gossip-proto/proto" --type "gossip.v1.$2" \
        --exclude-source-info --as-file-descriptor-set --output '-#format=txtpb'
}

# compare_reexports RELEASED_CHECKOUT: returns 100, as the other linters do, if a released type was changed or removed.
compare_reexports() {
    local released current path name before after code=0
    released=$(list_reexports "$1")
    current=$(list_reexports .) || true
    if grep -v '^gossip_proto::v1::' <<<"$current" | grep . >&2; then
        echo 'lint: only re-exports from gossip_proto::v1 can be compared with a release' >&2
        return 1
    fi
    while read -r path name; do
        if ! grep -qxF "$path $name" <<<"$current"; then
            echo "lint: gossip_client no longer exports $path as $name" >&2
            code=100
            continue
        fi
        before=$(definition "$1" "${path##*::}")
        after=$(definition . "${path##*::}")
        if ! diff -U 4 --label released --label current <(echo "$before") <(echo "$after") >&2; then
            echo "lint: gossip_client::$name has changed, which breaks programs that construct or match it" >&2
            code=100
        fi
    done <<<"$released"
    return "$code"
}
