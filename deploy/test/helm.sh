# shellcheck shell=bash
# Installs the chart on a real API server, and runs the containers of its pods in Docker. rollout.sh tests the hooks.

readonly chart=deploy/helm/gossip-rs

run_container() { python3 deploy/test/pod.py "$scratch/volumes" "$network" "$@"; }

start_node() {
    eventually kubectl get pod "$1"
    run_container "$1" node --detach --name "$network-$1"
}

# probe POD readinessProbe|livenessProbe
probe() {
    local container='.spec.containers[0]' path name port address
    path=$(kubectl get pod "$1" --output "jsonpath={$container.$2.httpGet.path}")
    name=$(kubectl get pod "$1" --output "jsonpath={$container.$2.httpGet.port}")
    port=$(kubectl get pod "$1" --output "jsonpath={$container.ports[?(@.name=='$name')].containerPort}")
    address=$(docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$network-$1")
    curl --fail --silent --show-error --noproxy '*' --max-time 5 "http://${address:?}:$port$path"
}

pod_of_job() {
    eventually kubectl get pod --selector "job-name=$1" --output 'jsonpath={.items[0]}' --allow-missing-template-keys=false
    kubectl get pod --selector "job-name=$1" --output 'jsonpath={.items[0].metadata.name}'
}

# on_node POD ARGUMENT...: gossipctl as the manual runs it, with an operator's certificate.
on_node() {
    local pod=$1
    shift
    docker run --rm --network "container:$network-$pod" --user "$(id -u)" --volume "$scratch/certs:/certs:ro" "$image" \
        gossipctl --tls-ca /certs/ca.crt --tls-cert /certs/operator.crt --tls-key /certs/operator.key "$@"
}

# upgrade ARGUMENT...: changes the release, and replaces the pods and containers of its nodes.
upgrade() {
    local pod
    helm upgrade gossip "$chart" --reuse-values --no-hooks "$@" >/dev/null
    eventually kubectl wait statefulset/gossip --timeout 1s \
        --for "jsonpath={.status.observedGeneration}=$(kubectl get statefulset gossip --output 'jsonpath={.metadata.generation}')"
    kubectl delete pod --selector app.kubernetes.io/instance=gossip,app.kubernetes.io/component=node
    docker rm --force "$network"-gossip-{0,1,2}
    for pod in gossip-{0,1,2}; do start_node "$pod"; done
}

create_secrets() {
    local name
    mkdir "$scratch/certs"
    docker run --rm --network none --user "$(id -u)" --volume "$scratch/certs:/certs" --workdir /certs "$image" \
        sh -ec "gossipctl certs init; gossipctl certs node '*' --name node; gossipctl certs client operator"
    for name in node operator; do
        kubectl create secret generic "$name" --from-file "$scratch/certs/ca.crt" \
            --from-file "tls.crt=$scratch/certs/$name.crt" --from-file "tls.key=$scratch/certs/$name.key"
    done
}

# reject TEXT ARGUMENT...: rendering and linting both fail, and print TEXT.
reject() {
    local text=$1
    shift
    expect 1 "$text" helm template other "$chart" "$@"
    expect 1 "$text" helm lint "$chart" "$@"
}

# limits_memory LIMIT COMMAND RELEASE ARGUMENT...: after this Helm command, the nodes have this memory limit.
limits_memory() {
    local limit
    helm "$2" "$3" "$chart" --no-hooks --set backup.enabled=false "${@:4}" >/dev/null
    limit=$(kubectl get statefulset "$3" --output 'jsonpath={.spec.template.spec.containers[0].resources.limits.memory}')
    expect 0 '' test "$limit" = "$1"
}

check_memory_limits() {
    limits_memory 2Gi install new
    limits_memory 2Gi upgrade new --set resources.limits.cpu=2
    limits_memory 2560Mi upgrade new --set resources.requests.memory=2.5Gi
    limits_memory 3G upgrade new --set resources.requests.memory=3000000000
    limits_memory 3G upgrade new --set resources=null
    limits_memory 8Gi upgrade new --set resources.limits.memory=8Gi
    limits_memory '' upgrade new

    limits_memory '' install unlimited --set defaultMemoryLimit=false
    limits_memory '' upgrade unlimited --set defaultMemoryLimit=true
    eventually kubectl get pvc data-unlimited-0
    helm uninstall unlimited --no-hooks
    limits_memory '' install unlimited
}

check_values() {
    local values keys tokens=(--set-file "tokens.keys=$scratch/keys.json")
    trap stop_jobs EXIT
    start_kubernetes "$scratch/values"
    kubectl get --raw /openid/v1/jwks >"$scratch/keys.json"
    helm lint --strict "$chart"
    for values in replicas=3 replicas=1,backup.enabled=false replicas=5,antiAffinity=preferred,storage.className=fast \
        tls.secretName=node,tls.clientSecretName=operator,example.enabled=true tls.secretName=node,backup.enabled=false \
        maintenance=true,backup.claimName=mine,backup.reader=true zoneSpread=required,rollout.enabled=false \
        insecure=true tokens.fromCluster=true,tokens.issuer=ours tls.secretName=node,tokens.url=https://127.0.0.1/jwks,tokens.issuer=ours; do
        helm template other "$chart" --set "$values" | kubectl apply --dry-run=server --validate=strict --warnings-as-errors -f - >/dev/null
    done
    expect 0 '"scrape":"true"' helm template other "$chart" --set podAnnotations.scrape=true
    expect 0 'GOSSIP_TOKEN_ISSUER, value: "ours"' helm template other "$chart" "${tokens[@]}" --set tls.secretName=node,tokens.issuer=ours
    expect 0 'gossipctl, init' helm template other "$chart" --set replicas=1
    for values in --set=replicas=3 --set=maintenance=true --is-upgrade; do
        expect 0 '' test "$(helm template other "$chart" --set replicas=1 "$values" | sed -n /other-init/p)" = ''
    done
    expect 1 tls.clientSecretName helm template other "$chart" --set replicas=1,tls.secretName=node,backup.enabled=false
    check_memory_limits
    reject replicas --set replicas=2
    reject secretname --set tls.secretname=node
    reject repository --set image.repository=gossip-rs:0.3.0
    reject zoneSpread --set zoneSpread=always
    reject size --set storage.size=10GB
    reject schedule --set backup.schedule=daily

    reject GOSSIP_DATA --set env.GOSSIP_DATA=/tmp/data
    reject GOSSIP_TLS_KEY --set tls.secretName=node,tls.clientSecretName=operator,env.GOSSIP_TLS_KEY=key
    reject GOSSIP_GRANTS "${tokens[@]}" --set tls.secretName=node,env.GOSSIP_GRANTS=grants

    reject insecure "${tokens[@]}" --set insecure=true
    reject insecure --set insecure=true,tls.secretName=node,tls.clientSecretName=operator
    reject tls/secretName --set tls.clientSecretName=operator
    reject tls/clientSecretName --set tls.secretName=node
    reject tls/clientSecretName --set tls.secretName=node,backup.enabled=false,example.enabled=true
    reject tokens/keys --set 'tokens.grants.crawler={worker/search}'
    reject tokens/audience "${tokens[@]}" --set tls.secretName=node,tokens.audience=
    for values in tokens.fromCluster=true tokens.url=https://127.0.0.1/jwks; do
        expect 1 'tokens.issuer is missing' helm template other "$chart" --set "$values"
    done
    reject oneOf "${tokens[@]}" --set tls.secretName=node,tokens.fromCluster=true
    reject tokens/url --set tls.secretName=node,tokens.url=http://127.0.0.1/jwks
    reject tokens/ca --set tls.secretName=node,tokens.url=https://127.0.0.1/jwks,tokens.ca=ca.crt
    reject tokens/url --set tls.secretName=node,tokens.fromCluster=true --set-file "tokens.ca=$scratch/values/apiserver.crt"
    expect 0 GOSSIP_TOKEN_KEYS_CA helm template other "$chart" --set tokens.url=https://127.0.0.1/jwks,tokens.issuer=ours \
        --set-file "tokens.ca=$scratch/values/apiserver.crt"

    for keys in keys.json ' ' null '[]' '{}' '{"keys": []}' '{"keys": "text"}' '{"keys": [{"kty": "RSA"'; do
        reject 'tokens.keys must be a JSON Web Key Set' --set tls.secretName=node --set-literal "tokens.keys=$keys"
    done
    helm lint --strict "$chart" --set tls.secretName=node "${tokens[@]}"
    printf '\xef\xbb\xbf%s\r\n' "$(cat "$scratch/keys.json")" >"$scratch/keys-with-bom.json"
    expect 0 'keys.json: "{' helm template other "$chart" --set tls.secretName=node --set-file "tokens.keys=$scratch/keys-with-bom.json"
}

check_founding() {
    start_node gossip-0
    eventually probe gossip-0 livenessProbe
    expect 22 503 probe gossip-0 readinessProbe
    start_node gossip-1
    start_node gossip-2
    for pod in gossip-{0,1,2}; do eventually probe "$pod" readinessProbe; done
    expect 1 FORBIDDEN docker exec "$network-gossip-0" gossipctl run create forbidden
    expect 1 'replicas must stay 3' helm upgrade gossip "$chart" --reuse-values --set replicas=5
}

check_example() {
    local pod
    pod=$(pod_of_job gossip-example-1)
    run_container "$pod" create --rm
    # Each pod of the Job runs it.
    run_container "$pod" create --rm
    run_container "$pod" work --rm >"$scratch/items"
    run_container "$pod" progress --rm
    diff <(grep -xE '[0-9]+' "$scratch/items" | sort -nu) <(seq 0 49)
}

check_lost_volume() {
    docker rm --force "$network-gossip-2"
    mv "$scratch/volumes/data-gossip-2" "$scratch/volumes/lost"
    start_node gossip-2
    eventually probe gossip-2 livenessProbe
    sleep 5
    expect 22 503 probe gossip-2 readinessProbe
    on_node gossip-0 replace gossip-2
    eventually probe gossip-2 readinessProbe
    eventually expect 0 gossip-example-1 on_node gossip-2 --node 127.0.0.1:7001 --stale --tenant example run list
}

check_backup_and_restore() {
    local backups=$scratch/volumes/gossip-backup job pod
    kubectl create job backup --from cronjob/gossip-backup
    job=$(pod_of_job backup)
    for _ in 1 2 3; do run_container "$job" backup --rm && sleep 1; done
    expect 0 '' test "$(find "$backups" -type f | wc -l)" = 2

    upgrade --set maintenance=true,example.enabled=false
    expect 3 '' run_container "$job" backup --rm --env GOSSIP_TIMEOUT=1s
    expect 0 '' test "$(find "$backups" -type f | wc -l)" = 2
    for pod in gossip-{0,1,2}; do
        docker exec "$network-$pod" mv /var/lib/gossip/data /var/lib/gossip/old
        docker run --rm --network none --volume "$backups:/backup:ro" "$image" sh -c 'cat "$(ls /backup/gossip.* | tail -n 1)"' |
            docker exec --interactive "$network-$pod" gossip-worker restore -
    done
    upgrade --set maintenance=false
    for pod in gossip-{0,1,2}; do eventually probe "$pod" readinessProbe; done
    expect 0 'done' on_node gossip-0 --tenant example run progress gossip-example-1
}

# One node without TLS: the other branch of each template.
check_plain() {
    helm install plain "$chart" --no-hooks --set "insecure=true,replicas=1,image.tag=$version,env.GOSSIP_SHARDS_PER_TENANT=2000000" >/dev/null
    start_node plain-0
    eventually probe plain-0 livenessProbe
    expect 22 503 probe plain-0 readinessProbe
    helm get hooks plain | kubectl create -f -
    run_container "$(pod_of_job plain-init)" init --rm
    eventually probe plain-0 readinessProbe
    kubectl create job plain-backup --from cronjob/plain-backup
    run_container "$(pod_of_job plain-backup)" backup --rm
}

check_helm() {
    use_image
    trap stop_jobs EXIT
    start_kubernetes "$scratch/kubernetes"
    create_secrets
    kubectl get --raw /openid/v1/jwks >"$scratch/keys.json"
    helm install gossip "$chart" --no-hooks --set "image.tag=$version,tls.secretName=node,backup.keep=2,example.enabled=true,example.ids=0..50" \
        --set-file "tokens.keys=$scratch/keys.json"
    mkdir "$scratch/volumes"
    docker network create --label "$network" "$network"
    check_founding
    check_example
    check_lost_volume
    check_backup_and_restore
    check_plain
}
