# shellcheck shell=bash
# Tests the restart settings of the unit against the exit codes of the program. packaging/test runs it under systemd.

readonly unit=packaging/deb/gossip-worker.service

setting() { sed -n "s/^$1=//p" "$unit"; }

check_systemd() {
    local folder=$scratch/systemd node ctl
    use_programs
    mkdir "$folder"
    sed "s|/usr/bin/gossip-worker|$(command -v gossip-worker)|" "$unit" >"$folder/gossip-worker.service"
    systemd-analyze verify --man=no "$folder/gossip-worker.service"
    test "$(setting Restart) $(setting StartLimitIntervalSec)" = 'on-failure 0'
    test "$(setting RestartPreventExitStatus)" = '0 3'

    cd "$folder" || return
    node=(gossip-worker --id n1 --peers n1=127.0.79.1:7001 --data data --tls-ca ca.crt --tls-cert n1.crt --tls-key n1.key)
    expect 2 .crt "${node[@]}" --listen 127.0.79.1:7001
    gossipctl certs init
    gossipctl certs node n1
    gossipctl certs client operator
    # No machine has this address, which is reserved for documentation.
    expect 2 'cannot listen' timeout 10 "${node[@]}" --listen 192.0.2.1:7001
    trap stop_jobs EXIT
    "${node[@]}" --listen 127.0.79.1:7001 2>log &
    ctl=(gossipctl --endpoints 127.0.79.1:7001 --tls-ca ca.crt --tls-cert operator.crt --tls-key operator.key --timeout 60s)
    "${ctl[@]}" init
    "${ctl[@]}" run create example
}
