#!/usr/bin/env bash
# shellcheck disable=SC2154 # api.sh sets `response`
# Replaces the outdated pods of a StatefulSet one at a time, and exits when all pods are updated and available.
# Environment: NAMESPACE, STATEFUL_SET, REPLICAS, VALUES_HASH, and that of api.sh.
set -uo pipefail

set_path=/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$STATEFUL_SET
pods_path=/api/v1/namespaces/$NAMESPACE/pods

is_ready() {
    local pattern='"type":"Ready",[^}]*"status":"True"'
    [[ ${pods[$1]} =~ $pattern && ${pods[$1]} != *'"deletionTimestamp":'* ]]
}

# Kubernetes still shows a pod as ready for almost a minute after its machine has failed.
responds_as_ready() {
    # shellcheck disable=SC2016 # expanded by the inner shell
    [[ $(timeout 3 bash -c 'exec 3<>"/dev/tcp/$1/7080" && printf "GET /ready HTTP/1.0\r\nHost: localhost\r\n\r\n" >&3 && head -n 1 <&3' \
        probe "$(field podIP "${pods[$1]}")" 2>/dev/null) == HTTP/1.?\ 200* ]]
}

# all_ready_except POD: otherwise sets `reason`.
all_ready_except() {
    local name needed=$REPLICAS
    for name in "${names[@]}"; do
        if [[ $name == "$1" ]]; then
            is_ready "$name" || needed=$((needed - 1))
        elif ! is_ready "$name"; then
            reason="$name is not ready" && return 1
        elif ! responds_as_ready "$name"; then
            reason="$name does not pass /ready on port 7080" && return 1
        fi
    done
    reason='a node has only just become ready'
    [[ $(field availableReplicas "$stateful_set") -ge $needed ]]
}

# Whether replacing this pod would switch its node to the chart's certificates, and refuse its peers and clients.
# certs.yaml has the same rule, but `helm template` cannot see the running nodes.
would_lock_out() {
    [[ ${pods[$1]} != *'"name":"GOSSIP_TLS_CERT"'* &&
        $stateful_set == *"\"secretName\":\"$STATEFUL_SET-certs\""* && $stateful_set != *'"name":"GOSSIP_PLAIN","value":"allow"'* ]]
}

# The precondition protects a pod that has replaced this one in the meantime.
options_for() { echo "{\"preconditions\":{\"uid\":\"$(field uid "${pods[$1]}")\"}}"; }

# Unlike a deletion, an eviction obeys the disruption budget, which also counts those of a concurrent drain.
evict() {
    api POST "$pods_path/$1/eviction" \
        "{\"apiVersion\":\"policy/v1\",\"kind\":\"Eviction\",\"metadata\":{\"name\":\"$1\"},\"deleteOptions\":$(options_for "$1")}" &&
        say "replacing $1"
}

# Replaces at most one pod. Succeeds when nothing is left to do.
step() {
    local stateful_set name revision reason outdated=()
    local -A pods
    api GET "$set_path" || return
    stateful_set=$response
    if [[ $(field gossip-rs/values "$stateful_set") != "$VALUES_HASH" ]]; then
        say 'a later upgrade has changed the release' && return 0
    fi
    [[ $(field observedGeneration "$stateful_set") == "$(field generation "$stateful_set")" ]] || return
    revision=$(field updateRevision "$stateful_set") || return

    for name in "${names[@]}"; do
        api GET "$pods_path/$name" || return
        pods[$name]=$response
        [[ $response != *'"deletionTimestamp":'* ]] || continue
        # A pod in maintenance counts as ready, but runs no node.
        if [[ $response == *'"args":["sleep","infinity"]'* ]]; then
            api DELETE "$pods_path/$name" "$(options_for "$name")" && say "ending the maintenance of $name"
            return 1
        fi
        [[ $(field controller-revision-hash "$response") == "$revision" ]] || outdated+=("$name")
    done

    for name in "${outdated[@]}"; do
        if would_lock_out "$name"; then
            say "$name runs without TLS: set insecure=true to keep that, or env.GOSSIP_PLAIN=allow to move to TLS"
            return 1
        fi
        if [[ $(field phase "${pods[$name]}") == Pending ]] || all_ready_except "$name"; then
            evict "$name"
            return 1
        fi
    done
    if [[ ${#outdated[@]} == 0 ]] && all_ready_except ''; then
        say 'all nodes are updated and ready' && return 0
    fi
    say "waiting: $reason"
    return 1
}

names=()
for ((index = REPLICAS - 1; index >= 0; index--)); do names+=("$STATEFUL_SET-$index"); done
until step; do sleep 2; done
