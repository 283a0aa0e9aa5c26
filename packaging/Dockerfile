# The product's image. The build context is an unpacked archive from `make dist`.
ARG BASE=debian:trixie-slim
FROM ${BASE}

# The Helm chart calls the Kubernetes API with openssl.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates git openssl tini \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb \
 && groupadd --gid 10001 gossip \
 && useradd --uid 10001 --gid 10001 --create-home --no-log-init gossip \
 && install -d -o gossip -g gossip /var/lib/gossip

COPY bin/ /usr/local/bin/
COPY share/doc/ /usr/local/share/doc/

LABEL org.opencontainers.image.title=gossip-rs org.opencontainers.image.licenses=Apache-2.0
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /home/gossip
EXPOSE 7001
# tini reaps the orphans that a job's commands leave.
# Arguments that start with a flag go to gossip-worker. This uses bash, because dash drops variables with names such as a.b.
ENTRYPOINT ["tini", "-s", "--", "bash", "--norc", "-c", "[[ $1 != -* ]] || set -- gossip-worker \"$@\"; exec \"$@\"", "entrypoint"]
CMD ["gossip-worker"]
