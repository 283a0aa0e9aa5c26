apiVersion: v2
name: gossip-rs
description: A shard-lease service that decides which worker processes which piece of a long job
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
