# The container that runs Jepsen: a JDK, Leiningen, SSH, and the tools for plots.
ARG BASE=debian:trixie-slim
FROM ${BASE}

RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      ca-certificates curl git gnuplot-nox graphviz iputils-ping leiningen openjdk-25-jdk-headless openssh-client \
 && rm -rf /var/lib/apt/lists/*

# Reports and logs are not plain ASCII.
ENV LANG=C.UTF-8 LEIN_ROOT=1
COPY start /usr/local/bin/start
ENTRYPOINT ["/usr/local/bin/start"]
