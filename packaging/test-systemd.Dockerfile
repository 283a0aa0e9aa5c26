# An empty machine with systemd and SSH, for test-systemd.sh.
ARG BASE=debian:trixie-slim
FROM ${BASE}

ENV container=docker DEBIAN_FRONTEND=noninteractive
# The manual's commands install their packages from the cache, because the machines have no internet access.
# Without policy-rc.d, those packages start their services as on a real machine.
RUN rm -f /etc/apt/apt.conf.d/docker-clean \
 && echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/no-recommends \
 && apt-get update \
 && apt-get install -y dbus openssh-client openssh-server systemd systemd-sysv \
 && apt-get install -y --download-only haproxy prometheus prometheus-node-exporter \
 && rm -f /usr/sbin/policy-rc.d \
 && systemctl mask systemd-binfmt.service systemd-sysctl.service proc-sys-fs-binfmt_misc.automount apt-daily.timer apt-daily-upgrade.timer

RUN ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 \
 && cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys \
 && echo "n? $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts

WORKDIR /root
# Docker mounts the container's own cgroup read-only, and systemd must write to it.
CMD ["sh", "-c", "umount -R /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup && exec /sbin/init"]
