# Example settings of Prometheus. The rules and the dashboard expect one job for the nodes of each cluster, with a name
# that starts with "holdfast", and jobs for agents with names that start with "kvagent".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # `http` in node.toml
  - job_name: holdfast
    static_configs:
      - targets: ["10.0.0.1:7201", "10.0.0.2:7201", "10.0.0.3:7201"]
  # `listen` below [http] in kvagent.toml
  - job_name: kvagent
    static_configs:
      - targets: ["10.0.1.1:9464"]
