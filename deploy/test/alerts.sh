# shellcheck shell=bash
# Tests the alerts with promtool, and against the metrics of running nodes.

query() { promtool query instant http://127.0.0.1:19090 "$1"; }
has_series() { [[ $(query "$1") == *'=>'* ]]; }
is_active() { has_series "ALERTS{alertname='$1'}"; }
is_quiet() { has_series 'absent(ALERTS)'; }

# start_scraped_node NUMBER: with TLS and grants, because four of the metrics exist only with them.
start_scraped_node() {
    gossip-worker --id "n$1" --listen "127.0.78.$1:7001" --metrics-listen "127.0.78.$1:9100" --data "data$1" \
        --peers n1=127.0.78.1:7001,n2=127.0.78.2:7001,n3=127.0.78.3:7001 --join "$GOSSIP_ENDPOINTS" --election-timeout-ms 1000 \
        --tls-cert "n$1.crt" --tls-key "n$1.key" --grants grants 2>>"n$1.log" &
    node_pids[$1]=$!
}

stop_scraped_node() { kill "${node_pids[$1]}" && wait "${node_pids[$1]}"; }

# discover NUMBER...: the nodes that Prometheus scrapes.
discover() { printf -- '- targets: [127.0.78.%s:9100]\n' "$@" >new && mv new targets.yml; }

as_operator() { GOSSIP_TLS_CERT=operator.crt GOSSIP_TLS_KEY=operator.key "$@"; }

check_alerts() {
    local rules=$PWD/deploy/prometheus/alerts.yml node_pids=() number metric
    promtool test rules deploy/prometheus/alerts.test.yml

    use_programs
    mkdir "$scratch/alerts"
    cd "$scratch/alerts" || return
    export GOSSIP_ENDPOINTS=127.0.78.1:7001,127.0.78.2:7001,127.0.78.3:7001 GOSSIP_TLS_CA=ca.crt
    echo 'spiffe://example.org/a operator' >grants
    gossipctl certs init
    gossipctl certs client operator
    trap stop_jobs EXIT
    for number in 1 2 3; do
        gossipctl certs node "n$number"
        start_scraped_node "$number"
    done
    as_operator gossipctl --timeout 60s run create example
    discover 1 2 3
    cat >prometheus.yml <<CONFIG
global: { scrape_interval: 1s, evaluation_interval: 1s }
rule_files: ["$rules"]
scrape_configs: [{ job_name: gossip, file_sd_configs: [{ files: [targets.yml] }] }]
CONFIG
    prometheus --config.file prometheus.yml --storage.tsdb.path tsdb --web.listen-address 127.0.0.1:19090 2>log &
    eventually has_series 'gossip_healthy_voters == 3'
    eventually is_quiet

    stop_scraped_node 3
    rm -r data3
    start_scraped_node 3
    eventually grep -q 'gossipctl replace' n3.log
    eventually is_active GossipVotersUnhealthy
    eventually is_active GossipNodeWithoutData
    as_operator gossipctl replace n3
    eventually is_quiet
    discover 1 2
    eventually is_active GossipTargetMissing

    expect 1 FORBIDDEN gossipctl --tls-cert n1.crt --tls-key n1.key run create forbidden
    eventually is_active GossipCallersRefused
    for metric in $(grep -oE 'gossip_[a-z_]+' "$rules" | sort -u); do eventually has_series "$metric"; done

    as_operator gossipctl shard register example a:.. --start
    as_operator gossipctl quota set default --runs 1 --shards 1
    eventually is_active GossipTenantNearRunQuota
    eventually is_active GossipTenantNearShardQuota
    as_operator gossipctl quota set default --runs default --shards default
    as_operator timeout 5 gossipctl work example -- false || true
    eventually is_active GossipShardsParked
    printf '%s\n' a b | as_operator gossipctl run create feeds --pool --lines -
    eventually is_active GossipItemsUnowned
    as_operator timeout 15 gossipctl work feeds -- false || true
    eventually is_active GossipItemsFailing
    echo 'spiffe://example.org/a no-such-role' >grants
    eventually is_active GossipReloadFailed
    gossipctl certs node n1 --days 3
    eventually is_active GossipCertificateExpiring
    gossipctl certs client operator --days 3
    as_operator gossipctl run list
    eventually is_active GossipCallerCertificateExpiring
    stop_scraped_node 1
    stop_scraped_node 2
    eventually is_active GossipNodeDown
    eventually is_active GossipClusterUnavailable
}
