# shellcheck shell=bash
# The steps of packaging/test that run the Debian package under systemd. Each machine is a container.

readonly production_page=docs/operate/production.md
# Version 0.5.0, the last one whose node.env was a conffile.
readonly earlier_release=6800597
# Also the name prefix of the containers.
readonly network=gossip-systemd-$$

# on MACHINE SCRIPT
on() { docker exec "$network-$1" timeout 300 bash -euo pipefail -c "$2"; }

as_operator() { on n1 "set -a; . /etc/gossip/client.env; GOSSIP_TIMEOUT=60s; $1"; }

# boot MACHINE...: starts empty machines, and copies the package to them.
boot() {
    local name image
    machines=("$@")
    image=$(docker build --quiet --build-arg "BASE=$base" --tag gossip-rs-systemd-test - <packaging/test-systemd.Dockerfile)
    docker network create --internal "$network" >/dev/null
    trap remove_machines EXIT

    for name in "${machines[@]}"; do
        # systemd needs to mount file systems, also for the unit's sandbox.
        docker run --detach --name "$network-$name" --hostname "$name" --network "$network" --network-alias "$name" \
            --cap-add SYS_ADMIN --security-opt apparmor=unconfined --cgroupns private --tmpfs /run "$image" >/dev/null
        docker cp "$packages/gossip-rs_${version}_$(on "$name" 'dpkg --print-architecture').deb" "$network-$name:/root/"
        eventually on "$name" 'systemctl is-active multi-user.target'
    done
}

remove_machines() {
    local code=$? name
    for name in "${machines[@]}"; do
        [[ $code == 0 ]] || on "$name" 'journalctl --unit "gossip-*" --lines 20' || true
        docker rm --force "$network-$name" >/dev/null || true
    done
    docker network rm "$network" >/dev/null
}

# follow PAGE HEADING...: runs the sh blocks of these sections. The first line of a block says where.
follow() {
    local page=$1 heading blocks block name
    for heading in "${@:2}"; do
        mapfile -d '' blocks < <(sed -n "/^## $heading\$/,/^## /p" "$page" | sed -n '/^```sh$/,/^```$/p' | sed -z 's/```sh\n//g; s/```\n/\x00/g')
        [[ ${#blocks[@]} -gt 0 ]] || { echo "$page has no commands under \"$heading\"" >&2 && return 1; }

        for block in "${blocks[@]}"; do
            printf '\n%s' "$block"
            case ${block%%$'\n'*} in
                '# On each machine') for name in "${machines[@]}"; do on "$name" "$block"; done ;;
                '# On n1') on n1 "$block" ;;
                *) echo "$page: this block does not say where it runs" >&2 && return 1 ;;
            esac
        done
    done
}

is_healthy() { expect 0 'one more node may stop: yes' as_operator 'gossipctl status'; }

has_series() { expect 0 '=>' on n1 "promtool query instant http://localhost:9090 '$1'"; }

next_fence() { as_operator 'gossipctl lock fence -- printenv GOSSIP_FENCE'; }

# restart_fails MESSAGE SCRIPT: after the script, a restart of n3 fails, and the journal says why.
restart_fails() {
    on n3 "journalctl --lines 1 --cursor-file cursor >/dev/null; $2"
    expect 1 'gossip-worker.service failed' on n3 'systemctl restart gossip-worker'
    eventually expect 0 "$1" on n3 'journalctl --after-cursor "$(cat cursor)"'
    on n3 'rm cursor'
}

# setting_fails MESSAGE SETTING
setting_fails() {
    restart_fails "$1" "echo $2 >>/etc/gossip/node.env"
    on n3 "sed -i '\$d' /etc/gossip/node.env"
}

check_bad_settings() {
    setting_fails GOSSIP_FORWARD_WRITES GOSSIP_FORWARD_WRITES=ture
    setting_fails --metrics-listen GOSSIP_METRICS_LISTEN=0.0.0.0:9100
    setting_fails 'cannot listen' GOSSIP_LISTEN=0.0.0.0:22
    setting_fails 'founded with other names' GOSSIP_PEERS=n3=n3:7001
    on n3 'echo GOSSIP_FORWARD_WRITES=1 >>/etc/gossip/node.env; systemctl restart gossip-worker'

    # systemd keeps trying after a configuration error, and after a crash.
    restart_fails 'Permission denied' 'chown root /etc/gossip/n3.key'
    on n3 'chown gossip /etc/gossip/n3.key'
    eventually is_healthy
    on n3 'systemctl kill --signal KILL gossip-worker'
    eventually is_healthy
}

check_lost_disk() {
    restart_fails 'is missing or was replaced' 'systemctl stop gossip-worker; rm -r /var/lib/gossip/db'
    test "$(on n3 'systemctl show --value --property SubState gossip-worker')" = failed
    restart_fails 'with a different data folder' 'rm -r /var/lib/gossip/*'

    on n3 'echo GOSSIP_JOIN=n1:7001,n2:7001 >>/etc/gossip/node.env; systemctl restart gossip-worker'
    as_operator 'gossipctl replace n3'
    eventually is_healthy
}

check_proxy() {
    local anonymous='gossipctl --timeout 60s --endpoints n1:7000 --tls-ca gossip-ca/ca.crt'
    local worker="$anonymous --tls-cert gossip-ca/worker-default.crt --tls-key gossip-ca/worker-default.key"
    follow docs/operate/security.md 'Behind a proxy'
    expect 0 locked on n1 "$worker lock proxied -- echo locked"
    expect 1 FORBIDDEN on n1 "$worker --json run create refused"
    expect 1 UNAUTHENTICATED on n1 "$anonymous --json run create refused"
}

check_failed_backup() {
    local old=/var/backups/gossip/daily-2020-01-01T000000Z
    on n2 "touch $old; seq -f /var/backups/gossip/daily-2020-01-0%gT000000Z 2 8 | xargs touch; mv /etc/gossip/operator.key ."
    expect 1 'gossip-backup.service failed' on n2 'systemctl start gossip-backup'
    eventually has_series 'ALERTS{alertname="GossipBackupUnitFailed",instance="n2:9100"}'
    on n2 "test -e $old; mv operator.key /etc/gossip/; systemctl start gossip-backup; test ! -e $old"
    expect 0 7 on n2 'ls /var/backups/gossip/daily-* | wc -l'
}

check_damaged_backup() {
    local newest=/var/backups/gossip/daily-9999
    on n1 "echo damaged >$newest"
    # In a condition, `follow` continues after a failed block, as a hurried operator would.
    if follow "$production_page" Restore; then echo 'a damaged backup was restored' >&2 && return 1; fi

    on n1 "rm $newest"
    eventually is_healthy
    as_operator 'gossipctl run get before-backup'
}

check_restore() {
    local fence
    as_operator 'gossipctl run create after-backup'
    fence=$(next_fence)

    # The settings of machines that were replaced: one has joined, and one still names an earlier founder.
    on n3 "sed -i '/^GOSSIP_PEERS=/d' /etc/gossip/node.env; echo GOSSIP_ADVERTISE=n3:7001 >>/etc/gossip/node.env"
    on n2 "sed -i -e '1i GOSSIP_PEERS=n0=n0:7001,n1=n1:7001,n2=n2:7001' -e '/^GOSSIP_PEERS=/d' /etc/gossip/node.env"
    follow "$production_page" Restore
    eventually is_healthy
    as_operator 'gossipctl run get before-backup'
    expect 1 RUN_NOT_FOUND as_operator 'gossipctl --json run get after-backup'
    test "$(next_fence)" -gt "$fence"
}

check_removed_node() {
    as_operator 'gossipctl remove n3'
    eventually expect 3 inactive on n3 'systemctl is-active gossip-worker'
    restart_fails 'was removed from the cluster' true
    test "$(on n3 'systemctl show --value --property SubState gossip-worker')" = failed
}

check_production() {
    local sections
    boot n1 n2 n3
    mapfile -t sections < <(sed -n '/^## Back up$/q; s/^## //p' "$production_page")
    follow "$production_page" "${sections[@]}"
    eventually is_healthy
    on n1 'sed -n "s/^#GOSSIP/GOSSIP/p" /usr/share/gossip-rs/node.env | diff - /etc/gossip/node.env'
    on n1 'systemd-analyze verify --man=no /lib/systemd/system/gossip-*'
    eventually has_series 'sum(up) == 6 and sum(gossip_ready) == 3'

    as_operator 'gossipctl run create before-backup'
    follow "$production_page" 'Back up'
    on n1 'systemctl is-active gossip-backup.timer'

    check_bad_settings
    check_lost_disk
    check_proxy
    check_failed_backup
    check_damaged_backup
    check_restore
    check_removed_node
}

# Packs today's programs with the earlier release's unit, settings and scripts.
# shellcheck disable=SC2034 # for pack_deb
pack_earlier_deb() (
    work=$scratch/earlier
    out=$work
    version=0.5.0~earlier
    glibc=2.17
    mkdir -p "$work/tree"
    cp -r "$scratch"/{bin,share} "$work/tree"
    git archive "$earlier_release" packaging | tar --extract --directory "$work"

    cd "$work" || exit
    . packaging/formats.sh
    pack_deb tree "$machine"
)

check_upgrade() {
    local package
    pack_earlier_deb
    boot n1
    docker cp "$scratch"/earlier/*.deb "$network-n1:/root/earlier.deb"
    on n1 'dpkg --install earlier.deb
        printf "%s\n" GOSSIP_ID=n1 GOSSIP_LISTEN=127.0.0.1:7001 GOSSIP_PEERS=n1=127.0.0.1:7001 >>/etc/gossip/node.env
        cp /etc/gossip/node.env edited.env
        systemctl enable --now gossip-worker
        gossipctl --timeout 60s init
        gossipctl --timeout 60s run create kept'

    # An upgrade, a rollback and another upgrade. Without stdin, dpkg fails if it has a question.
    for package in 'gossip-rs_*.deb' earlier.deb 'gossip-rs_*.deb'; do
        on n1 "dpkg --install $package
            cmp edited.env /etc/gossip/node.env
            systemctl is-enabled gossip-worker
            systemctl is-active gossip-worker
            systemctl restart gossip-worker
            gossipctl --timeout 60s run get kept"
    done

    on n1 'dpkg --remove gossip-rs; cmp edited.env /etc/gossip/node.env'
    on n1 '! systemctl is-active gossip-worker'
    on n1 'dpkg --purge gossip-rs; test ! -e /etc/gossip/node.env; test -d /var/lib/gossip/db'
}
