# Prometheus configuration for a Prime cluster. The alerts require the job names prime, prime-etcd and prime-proxy.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: prime
    static_configs:
      # The four replicas of `prime init --dir demo` on one machine. For several machines, set admin.listen in each
      # node.toml and list the addresses here.
      - targets: ["127.0.0.1:8100", "127.0.0.1:8102", "127.0.0.1:8104", "127.0.0.1:8106"]
  - job_name: prime-etcd
    static_configs:
      # For prime-etcd, list each frontend's metrics address (--listen-metrics), such as "127.0.0.1:2381". Its replicas
      # belong to the job prime.
      - targets: []
  - job_name: prime-proxy
    static_configs:
      # For prime proxy, list each proxy's --admin address, such as "127.0.0.1:8300".
      - targets: []
