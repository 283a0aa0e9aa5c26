# Uses free ports, and keeps the names of stopped nodes away from the host's resolver.
services:
  n1: &isolated
    dns: [127.0.0.1]
    ports: !override ["127.0.0.1::7001"]
  n2: *isolated
  n3: *isolated
