{{- $stretch := .Values.stretch | default dict }}
{{- if and (or $stretch.share $stretch.domains) (not (hasKey ($stretch.domains | default dict) .Values.region)) }}
{{- fail (printf "stretch.domains must have this release's `region` too, which is %s" .Values.region) }}
{{- end }}
{{- if $stretch.share }}
{{- with .Values.secrets }}
{{- if not (and .masterKey .rootKey .clusterCertificates) }}
{{- fail "stretch.share needs secrets.masterKey, secrets.rootKey and secrets.clusterCertificates, with the same content in all three regions" }}
{{- end }}
{{- end }}
{{- range $name, $isUsed := dict
      "dax" (.Values.dax).clusters
      "vpcEndpoints" .Values.vpcEndpoints
      "functions" (.Values.functions).code
      "globalTables" (.Values.globalTables).regions }}
{{- if $isUsed }}
{{- fail (printf "%s is for a region's own release: with stretch.share there are no routers" $name) }}
{{- end }}
{{- end }}
{{- range until (mul ($stretch.storageNodes | default 1) (include "quorate.nodesPerHost" .) | int) }}
{{- $pod := printf "storage-%s-%d" $.Values.region . }}
---
# Where all regions reach this storage node: {{ $pod }}.{{ get $stretch.domains $.Values.region }} must lead here.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "quorate.labels" "storagenode" }}
  {{- with ($stretch.service).annotations }}
  annotations: {{- toYaml . | replace "$(POD)" $pod | nindent 4 }}
  {{- end }}
spec:
  type: {{ ($stretch.service).type | default "LoadBalancer" }}
  # Storage nodes find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $pod }}}
  ports:
    - {name: link, port: 7000, targetPort: link, appProtocol: tcp}
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: tcp}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: regions-to-storage
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels: {{ include "quorate.labels" "storagenode" }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7000}
        - {port: 50051}
      {{- with $stretch.peers }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
