{{- if .Values.serviceMonitor.enabled -}}
apiVersion: v1
kind: Service
metadata:
  name: metrics
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "quorate.labels" "metrics" }}
spec:
  clusterIP: None
  # A process that is not ready has metrics that say why.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: metrics, port: 9090, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: quorate
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.serviceMonitor.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    matchLabels: {{ include "quorate.labels" "metrics" }}
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      # The labels that deploy/prometheus/alerts.yml and the dashboards expect.
      relabelings:
        # A pod that waits for its turn in an upgrade is not down, nor one that has ended and is only kept on record.
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_phase], regex: Running}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], targetLabel: job}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_label_quorate_az], targetLabel: az}
{{- end }}
