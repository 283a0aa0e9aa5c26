# shellcheck shell=bash
# Installs and upgrades the chart on a real API server. The pods, hooks included, run as local processes.

# start_cluster NAME
start_cluster() {
    use_programs
    pods=$scratch/$1-pods
    mkdir -p "$pods"/{down,lost}
    : >"$pods/deleted"
    trap stop_jobs EXIT
    start_kubernetes "$scratch/$1"
    python3 deploy/test/kubelet.py "$pods" "$kubernetes_server" "$scratch/$1"/{apiserver.crt,token} >"$pods/kubelet.log" 2>&1 &
    # SIGTERM lets it stop its processes.
    # shellcheck disable=SC2064 # the id of this process
    trap "kill $!; wait $! || true; stop_jobs" EXIT
}

ctl() { gossipctl --endpoints 127.0.77.1:7001,127.0.77.2:7001,127.0.77.3:7001 "$@"; }
certificates() { kubectl get secret gossip-certs --output 'jsonpath={.data}'; }

# Copies the certificates as the chart's notes say, and makes `ctl` use the operator's.
become_operator() {
    (cd "$pods" && helm get notes gossip | sed -n '/umask/,$p' | bash -e)
    export GOSSIP_TLS_CA=$pods/ca.crt GOSSIP_TLS_CERT=$pods/operator.crt GOSSIP_TLS_KEY=$pods/operator.key
}

change() { helm upgrade gossip "$chart" --reuse-values --timeout 3m "$@" >/dev/null; }
rollout_says() { grep -qF "$1" "$pods/$(pod_of_job gossip-rollout).log"; }
backup_claim() { kubectl get pvc gossip-backup --output 'jsonpath={.metadata.uid}'; }
has_ready_nodes() { [[ $(kubectl get statefulset gossip --output 'jsonpath={.status.readyReplicas}') == "$1" ]]; }

# has_tags TAG TAG TAG: of gossip-0 to gossip-2.
has_tags() {
    diff <(kubectl get pod gossip-{0,1,2} --output 'jsonpath={range .items[*]}{.spec.containers[0].image}{"\n"}{end}') <(printf 'gossip-rs:%s\n' "$@")
}

# deleted ORDINAL...: exactly these pods were deleted since the last call, each while the two other nodes ran.
deleted() {
    local ordinal
    diff "$pods/deleted" <(for ordinal in "$@"; do echo "gossip-$ordinal 2"; done)
    : >"$pods/deleted"
}

# stalls ARGUMENT...: the upgrade times out.
stalls() { expect 1 'UPGRADE FAILED' change --timeout 12s "$@"; }

check_bad_images() {
    stalls --set image.tag=missing
    deleted
    stalls --set image.tag=crashing
    rollout_says 'waiting: gossip-2 is not ready'
    has_tags second second crashing
    deleted 2
    ctl run create after-a-bad-image
    helm rollback gossip 2 --timeout 3m
    has_tags second second second
    deleted 2
}

check_node_down() {
    touch "$pods/down/gossip-0"
    eventually has_ready_nodes 2
    stalls --set image.tag=third
    rollout_says 'waiting: gossip-0 is not ready'
    deleted 0
    ctl run create with-a-node-down

    # The rollout continues. Then a machine fails, and its pod still shows as ready.
    touch "$pods/lost/gossip-1"
    rm "$pods/down/gossip-0"
    eventually has_tags third third second
    sleep 6
    has_tags third third second
    deleted 1
    rm "$pods/lost/gossip-1"
    eventually rollout_says 'all nodes are updated and ready'
    has_tags third third third
    deleted 2

    # Helm reuses only the values of a successful upgrade. Repeating this one replaces no pod.
    change --set image.tag=third
    deleted
}

check_backup_reader() {
    local file
    kubectl create job backup --from cronjob/gossip-backup
    kubectl wait job/backup --for condition=complete --timeout 1m
    helm get values gossip --output yaml |
        helm template gossip "$chart" --values - --set backup.reader=true --show-only templates/backup-reader.yaml | kubectl create -f -
    kubectl wait pod/gossip-backup-reader --for condition=ready --timeout 1m
    file=$(echo "$pods/volumes/$(kubectl get pod gossip-backup-reader --output 'jsonpath={..claimName}')"/gossip.test.*)
    gossip-worker restore - --data "$pods/restored" --id n1 --peers n1=127.0.0.1:7001 <"$file"
    kubectl delete pod gossip-backup-reader
}

check_maintenance_of_one_node() {
    change --set maintenance=true
    kubectl delete pod gossip-2
    eventually has_ready_nodes 3
    expect 0 sleep kubectl get pod gossip-2 --output 'jsonpath={..args}'
    ctl run create during-maintenance
    change --set maintenance=false
    deleted 2 2
}

check_maintenance() {
    change --set maintenance=true
    deleted
    kubectl delete pod gossip-{0,1,2}
    eventually has_ready_nodes 3
    expect 3 '' ctl --timeout 1s run list
    change --set maintenance=false
    expect 0 with-a-node-down ctl run list
    : >"$pods/deleted"
}

check_rollout() {
    local claim first_certificates
    start_cluster rollout
    helm install gossip "$chart" --wait --timeout 3m
    has_ready_nodes 3
    expect 1 'requires TLS' ctl run list
    become_operator
    first_certificates=$(certificates)
    claim=$(backup_claim)
    change --set image.tag=second --wait
    has_tags second second second
    deleted 2 1 0

    check_bad_images
    check_node_down
    check_backup_reader
    check_maintenance_of_one_node
    check_maintenance

    change --set backup.enabled=false
    change --set backup.enabled=true --wait
    expect 0 'an upgrade replaces no pod' helm upgrade gossip "$chart" --reuse-values --set rollout.enabled=false,image.tag=fourth
    sleep 3
    deleted
    helm uninstall gossip
    test "$(backup_claim)" = "$claim"
    test "$(certificates)" = "$first_certificates"
}

# A release without TLS keeps its pods until its owner chooses, and then moves to TLS as the manual says.
check_migration() {
    start_cluster migration
    helm install gossip "$chart" --wait --timeout 3m --set insecure=true
    ctl run create before-tls
    expect 1 'set insecure=true' helm upgrade gossip "$chart" --reset-values

    # `helm template` cannot see the nodes, so its Job must stop.
    helm template gossip "$chart" --show-only templates/statefulset.yaml |
        kubectl apply --server-side --force-conflicts --field-manager helm -f -
    helm template gossip "$chart" --show-only templates/rollout.yaml | kubectl apply -f -
    eventually rollout_says 'set insecure=true'
    deleted
    kubectl delete job gossip-rollout --cascade=foreground

    change --set insecure=false,env.GOSSIP_PLAIN=allow
    deleted 2 1 0
    expect 0 before-tls ctl run list
    change --set env.GOSSIP_PLAIN=
    deleted 2 1 0
    expect 1 'requires TLS' ctl run list
    become_operator
    expect 0 before-tls ctl run list
}

# add_machine NAME ZONE CPUS
add_machine() {
    kubectl create -f - <<MACHINE
apiVersion: v1
kind: Node
metadata: { name: $1, labels: { kubernetes.io/hostname: $1, topology.kubernetes.io/zone: $2 } }
status: { allocatable: { cpu: $3, memory: ${3}Gi, pods: 10 } }
MACHINE
    kubectl taint node "$1" node.kubernetes.io/not-ready-
}

# has_zones RELEASE ZONES: the sorted zones of its scheduled pods.
has_zones() {
    [[ $(kubectl get pod "$1"-{0,1,2} --output 'jsonpath={.items[*].spec.nodeName}' | grep -o '[a-z]' | sort | xargs) == "$2" ]]
}

# install_unbound RELEASE VALUES: without claims, because nothing here provisions volumes.
install_unbound() {
    helm template "$1" "$chart" --set "$2" --show-only templates/statefulset.yaml |
        sed -e '/volumeClaimTemplates:/,$d' -e '/name: data,/d' | kubectl create -f -
}

check_zones() {
    local name
    trap stop_jobs EXIT
    start_kubernetes "$scratch/zones"
    conda_tool kube-scheduler 1.34.3 kubernetes-server
    kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false >"$scratch/zones/scheduler.log" 2>&1 &
    # The scheduler would otherwise prefer the larger machines.
    for name in a1 a2 a3; do add_machine "$name" a 64; done
    add_machine b1 b 4
    add_machine c1 c 4
    install_unbound default replicas=3
    eventually has_zones default 'a b c'

    kubectl cordon c1
    install_unbound preferred zoneSpread=preferred
    eventually has_zones preferred 'a a b'
    install_unbound required zoneSpread=required
    eventually has_zones required 'a b'
    eventually expect 0 'topology spread' kubectl get pod required-{0,1,2} --output 'jsonpath={..message}'
    kubectl uncordon c1
    eventually has_zones required 'a b c'
}
