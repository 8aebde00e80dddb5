{{- if .Values.networkPolicy.enabled -}}
# Who may talk to whom. Signatures and TLS come on top of this.
# Nothing here limits egress. A policy of yours that does must let all pods reach the S3 service of the backups.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: deny-by-default
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cluster-to-storage
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels: {{ include "quorate.labels" "storagenode" }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
      ports:
        - {port: 7000}
        - {port: 50051}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cluster-to-admin
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels: {{ include "quorate.labels" "admin" }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
      ports:
        - {port: 50051}
{{- if not (include "quorate.isShare" .) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: applications-to-router
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels: {{ include "quorate.labels" "router" }}
  policyTypes: [Ingress]
  ingress:
    - from: {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
      ports:
        - {port: 8000}
        - {port: 50051}
        {{- range include "quorate.daxPorts" . | fromJsonArray }}
        - {port: {{ int . }}}
        {{- end }}
{{- end }}
{{- if (.Values.functions).code }}
---
# Zip files run in the admins' pods, and call the cluster as applications do.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: functions-to-router
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels: {{ include "quorate.labels" "router" }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "quorate.labels" "admin" }}
      ports:
        - {port: 8000}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: prometheus-to-metrics
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: quorate}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote .Values.networkPolicy.prometheusNamespace }}}
      ports:
        - {port: 9090}
{{- end }}
