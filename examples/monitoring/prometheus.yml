# Prometheus configuration for a Prime cluster. The alerts require the job name prime.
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
