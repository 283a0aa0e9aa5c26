# A node under test: SSH, and the tools that inject faults.
ARG BASE=debian:trixie-slim
FROM ${BASE}

RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      bash ca-certificates curl hostname iproute2 iptables iputils-ping libfaketime netcat-openbsd openssh-server procps psmisc sudo tar \
 && rm -rf /var/lib/apt/lists/* /etc/ssh/ssh_host_* \
 && mkdir -p /run/sshd

COPY start /usr/local/bin/start
EXPOSE 22
CMD ["/usr/local/bin/start"]
