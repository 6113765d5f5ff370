# Four replicas on one machine. README.md says how to make their folders.
x-replica: &replica
  image: prime:1.10.0
  user: ${PRIME_USER:?the owner of the folders, as README.md says}
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck: # readiness: it fails without a quorum, so no replica may wait for another to be healthy
    test: [CMD, /usr/bin/prime, status, --dir, /var/lib/prime, --wait, --timeout, 5s]
    interval: 30s
    timeout: 10s
    start_period: 1h # replaying a long write-ahead log takes time

services:
  r1:
    <<: *replica
    volumes: ["./cluster/r1:/var/lib/prime"]
    ports: ["127.0.0.1:7101:7101"]
  r2:
    <<: *replica
    volumes: ["./cluster/r2:/var/lib/prime"]
    ports: ["127.0.0.1:7103:7103"]
  r3:
    <<: *replica
    volumes: ["./cluster/r3:/var/lib/prime"]
    ports: ["127.0.0.1:7105:7105"]
  r4:
    <<: *replica
    volumes: ["./cluster/r4:/var/lib/prime"]
    ports: ["127.0.0.1:7107:7107"]
