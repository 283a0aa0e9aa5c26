# 1, 3 or 5. It cannot change after the installation.
replicas: 3

image:
  # No image is published. Push the one from `make dist` to your registry, and name it here.
  repository: gossip-rs
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

storage:
  size: 10Gi
  # By default the cluster's default class.
  className: ""

resources:
  requests: { cpu: 500m, memory: 512Mi }
# Without resources.limits.memory, a new installation gets a limit of 2Gi, or its memory request if that is higher. `helm upgrade` never
# adds or lowers this limit. `helm template` cannot see a running cluster, so turn this off if you upgrade one with its output.
defaultMemoryLimit: true

# "required" gives each node its own machine. "preferred" also fits a cluster with fewer machines than nodes.
antiAffinity: required
# Spreads the nodes evenly over zones. With "required", a pod stays Pending rather than run in a zone that has too many, or on a machine without a zone.
zoneSpread: preferred
nodeSelector: {}
tolerations: []
podAnnotations: {}

# More variables for the nodes, such as GOSSIP_ELECTION_TIMEOUT_MS. Those that the chart sets are rejected, except the listen addresses.
env: {}

rollout:
  # After an upgrade, a Job replaces one pod at a time, and only while all others are ready. Without it, you delete the pods yourself.
  enabled: true

# Keeps the pods and their volumes without running the nodes, for `gossip-worker export` and `restore`.
maintenance: false

# Runs the nodes without TLS, so that every pod that can reach them has full access.
insecure: false

# By default the chart creates a CA and certificates, in the Secret RELEASE-certs.
tls:
  # Your own Secret instead, with ca.crt, tls.crt and tls.key, for the role node/*.
  # Never give it to an ingress or proxy: anonymous callers could then act as operators.
  secretName: ""
  # Without tokens, the chart's jobs need a Secret with the same keys, for the role operator. Needs secretName.
  clientSecretName: ""

# Nodes accept tokens if one of fromCluster, url and keys is set. Not with insecure.
tokens:
  # Fetches the keys of service account tokens from this cluster's API server.
  fromCluster: false
  # Fetches the keys from another issuer's JSON Web Key Set, at an https:// URL.
  url: ""
  # A private CA for url, in PEM.
  ca: ""
  # A fixed JSON Web Key Set. You must update it when the issuer changes its keys.
  keys: ""
  audience: gossip
  # The issuer (iss) that tokens must name. Required with fromCluster and url.
  issuer: ""
  # Roles by subject, such as "system:serviceaccount:search:crawler": [worker/search]. The chart adds its own jobs.
  grants: {}

backup:
  enabled: true
  schedule: "0 3 * * *"
  # The number of backups to keep.
  keep: 7
  # An existing claim. By default the chart creates one, which stays after `helm uninstall`.
  claimName: ""
  size: 10Gi
  # A pod that mounts the claim for an hour, for copying backups. Set it only with `helm template`, as the manual shows.
  reader: false

# A run of numbered items, and a Job whose pods share it.
example:
  enabled: false
  ids: 0..1000
  pods: 3
  command: [echo, "{}"]
