# prime-etcd on one machine: four replicas and two frontends. ../README.md says how to create their keys.
x-container: &container
  image: prime:1.10.0
  entrypoint: [/usr/bin/prime-etcd]
  user: ${PRIME_USER:?the owner of the keys, as README.md says}
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

# Keys and configuration are read-only secrets in /run/secrets. Each container gets only its own key.
x-replica: &replica
  <<: *container
  networks: {replicas: {}}
  command: [replica, --dir, /var/lib/prime, --settings, /run/secrets]
  healthcheck: # readiness: it fails without a quorum, so no replica may wait for another to be healthy
    test: [CMD, /usr/bin/prime, status, --dir, /var/lib/prime, --wait, --timeout, 5s]
    interval: 30s
    timeout: 10s
    start_period: 1h # loading a large store takes time

# A frontend has no authentication here, so it listens only at its alias in the network "clients", which has no replica.
x-frontend: &frontend
  <<: *container
  # Without compaction, the history grows until it fills the quota.
  command: [serve, --dir, /run/secrets, --data-dir, /var/lib/prime, --allow-unauthenticated-clients,
    --auto-compaction-retention, 1h]

services:
  r1:
    <<: *replica
    volumes: ["./data/r1:/var/lib/prime"]
    secrets:
      - {source: r1-key, target: replica.key}
      - {source: r1-node, target: node.toml}
      - {source: cluster, target: cluster.toml}
      - {source: operators, target: operators.toml}
  r2:
    <<: *replica
    volumes: ["./data/r2:/var/lib/prime"]
    secrets:
      - {source: r2-key, target: replica.key}
      - {source: r2-node, target: node.toml}
      - {source: cluster, target: cluster.toml}
      - {source: operators, target: operators.toml}
  r3:
    <<: *replica
    volumes: ["./data/r3:/var/lib/prime"]
    secrets:
      - {source: r3-key, target: replica.key}
      - {source: r3-node, target: node.toml}
      - {source: cluster, target: cluster.toml}
      - {source: operators, target: operators.toml}
  r4:
    <<: *replica
    volumes: ["./data/r4:/var/lib/prime"]
    secrets:
      - {source: r4-key, target: replica.key}
      - {source: r4-node, target: node.toml}
      - {source: cluster, target: cluster.toml}
      - {source: operators, target: operators.toml}
  front1:
    <<: *frontend
    networks: {replicas: {}, clients: {aliases: [etcd-front1]}}
    environment:
      ETCD_NAME: front1
      ETCD_LISTEN_CLIENT_URLS: http://etcd-front1:2379
      ETCD_LISTEN_METRICS_URLS: http://etcd-front1:2381
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2379
    volumes: ["./data/front1:/var/lib/prime"]
    ports: ["127.0.0.1:2379:2379", "127.0.0.1:2381:2381"]
    secrets:
      - {source: front1-key, target: front.key}
      - {source: cluster, target: cluster.toml}
  front2:
    <<: *frontend
    networks: {replicas: {}, clients: {aliases: [etcd-front2]}}
    environment:
      ETCD_NAME: front2
      ETCD_LISTEN_CLIENT_URLS: http://etcd-front2:2379
      ETCD_LISTEN_METRICS_URLS: http://etcd-front2:2381
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:22379
    volumes: ["./data/front2:/var/lib/prime"]
    ports: ["127.0.0.1:22379:2379", "127.0.0.1:22381:2381"]
    secrets:
      - {source: front2-key, target: front.key}
      - {source: cluster, target: cluster.toml}

networks:
  replicas: {internal: true}
  clients: {}

secrets:
  cluster: {file: ./cluster/cluster.toml}
  operators: {file: ./cluster/operators.toml}
  r1-key: {file: ./cluster/r1/replica.key}
  r1-node: {file: ./cluster/r1/node.toml}
  r2-key: {file: ./cluster/r2/replica.key}
  r2-node: {file: ./cluster/r2/node.toml}
  r3-key: {file: ./cluster/r3/replica.key}
  r3-node: {file: ./cluster/r3/node.toml}
  r4-key: {file: ./cluster/r4/replica.key}
  r4-node: {file: ./cluster/r4/node.toml}
  front1-key: {file: ./cluster/front1/front.key}
  front2-key: {file: ./cluster/front2/front.key}
