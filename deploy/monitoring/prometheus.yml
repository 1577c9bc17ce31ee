# Prometheus settings for a cluster that was set up with onced init. Put these files
# next to this one: alerts.yaml, ca.crt from onced-cluster/admin, and onced.token (see
# docs/repair/alerts.md, "Monitoring").
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

alerting:
  alertmanagers:
    - static_configs: [{targets: ["127.0.0.1:9093"]}]

scrape_configs:
  # One job for each cluster, with any name. The alerts use the job to distinguish
  # clusters.
  - job_name: onced
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: onced.token}
    static_configs:
      - targets: ["10.0.0.1:4747", "10.0.0.2:4747", "10.0.0.3:4747"]

  # One job for the gateways of each service, with any name. Leave it out if you have none.
  # The targets are their admin-listen, which is on loopback by default and takes no token.
  - job_name: gateways
    static_configs:
      - targets: ["10.0.1.1:4781", "10.0.1.2:4781"]
