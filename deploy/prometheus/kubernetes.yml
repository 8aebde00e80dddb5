# Scrapes the pods of the chart or the manifests, under the jobs that alerts.yml expects. Prometheus must run in the
# namespace that the NetworkPolicies let in, with a service account that may list pods: see docs/run/kubernetes.md.
global:
  scrape_interval: 10s
  scrape_timeout: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorate
    kubernetes_sd_configs:
      - role: pod
        namespaces: {names: [quorate]}
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
        action: keep
        regex: quorate;metrics
      # A pod that waits for its turn in an upgrade is not down, nor one that has ended and is only kept on record.
      - source_labels: [__meta_kubernetes_pod_phase]
        action: keep
        regex: Running
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
        target_label: job
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
      # Pods of several clusters have the same names.
      - source_labels: [__meta_kubernetes_namespace]
        target_label: namespace
      - source_labels: [__meta_kubernetes_pod_label_quorate_az]
        target_label: az
