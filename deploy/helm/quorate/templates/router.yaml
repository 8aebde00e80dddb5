{{- if not (include "quorate.isShare" .) }}
{{- $process := dict "root" . "role" "router" }}
{{- include "quorate.checkRouterPorts" . }}
{{- $daxPorts := include "quorate.daxPorts" . | fromJsonArray }}
{{- /* QUORATE_AZ is the zone whose replicas answer eventually consistent reads first. */}}
{{- $defaults := dict "QUORATE_AZ" "az1" }}
{{- if .Values.router.trustServiceAccounts }}
{{- $files := "/var/run/secrets/kubernetes.io/serviceaccount" }}
{{- $issuer := printf "https://kubernetes.default.svc.%s,ca=%s/ca.crt,token=%s/token" .Values.clusterDomain $files $files }}
{{- $_ := set $defaults "QUORATE_OIDC_ISSUERS" $issuer }}
{{- end -}}
# Routers: stateless, as many as needed. The endpoint for SDKs is https://router.{{ include "quorate.domain" . }}:8000.
apiVersion: v1
kind: Service
metadata:
  name: router
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "quorate.labels" "router" }}
  {{- with .Values.router.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne .Values.router.service.type "ClusterIP" }}
  type: {{ .Values.router.service.type }}
  {{- end }}
  selector: {{ include "quorate.labels" "router" }}
  ports:
    # Without `appProtocol`, Istio takes these names to mean HTTP and gRPC without TLS.
    - {name: http, port: 8000, targetPort: http, appProtocol: tcp}
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: tcp}
    {{- range $daxPorts }}
    - {name: dax-{{ int . }}, port: {{ int . }}, targetPort: dax-{{ int . }}, appProtocol: tcp}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: router
  namespace: {{ quote .Release.Namespace }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "quorate.labels" "router" }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: router
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "quorate.labels" "router" }}
  {{- if .Values.rollout.enabled }}
  annotations: {quorate/release-checksum: {{ include "quorate.checksum" . | quote }}}
  {{- end }}
spec:
  replicas: {{ mul .Values.router.replicas (include "quorate.nodesPerHost" .) }}
  {{- if .Values.rollout.enabled }}
  {{- include "quorate.strategy" . | nindent 2 }}
  {{- end }}
  selector:
    matchLabels: {{ include "quorate.labels" "router" }}
  template:
    metadata:
      labels: {{ include "quorate.labels" "router" }}
      annotations:
        {{- include "quorate.annotations" . | nindent 8 }}
        {{- if .Values.vpcEndpoints }}
        # Routers read that file at their start, so a change must restart them.
        quorate/vpc-endpoints-checksum: {{ include "quorate.vpcEndpointsFile" . | sha256sum | quote }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: {{ .Values.router.trustServiceAccounts }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- include "quorate.spread" "router" | nindent 6 }}
      {{- include "quorate.pod" (dict "root" . "security" (dict "fsGroup" 10001)) | nindent 6 }}
      {{- if .Values.rollout.enabled }}
      {{- include "quorate.waitForRollout" $process | nindent 6 }}
      {{- end }}
      containers:
        - name: router
          {{- include "quorate.container" . | nindent 10 }}
          args: [router]
          {{- include "quorate.environment" (dict "root" . "role" "router" "configMap" "quorate-client" "defaults" $defaults "settings" .Values.router.settings) | nindent 10 }}
          ports:
            - {name: http, containerPort: 8000}
            - {name: grpc, containerPort: 50051}
            - {name: metrics, containerPort: 9090}
            {{- range $daxPorts }}
            - {name: dax-{{ int . }}, containerPort: {{ int . }}}
            {{- end }}
            {{- range .Values.vpcEndpoints }}
            - {name: vpce-{{ int .port }}, containerPort: {{ int .port }}}
            {{- end }}
            {{- if (.Values.globalTables).regions }}
            - {name: region, containerPort: 50053}
            {{- end }}
          volumeMounts:
            {{- include "quorate.secretMounts" $process | nindent 12 }}
            {{- if .Values.secrets.files }}
            - {name: files, mountPath: /files, readOnly: true}
            {{- end }}
            {{- if .Values.vpcEndpoints }}
            - {name: vpc-endpoints, mountPath: /vpc-endpoints, readOnly: true}
            {{- end }}
          lifecycle:
            # Until the Service has noticed that this pod goes, connections still arrive.
            preStop: {exec: {command: [sleep, "5"]}}
          {{- include "quorate.probes" (dict "period" 3 "timeout" 2) | nindent 10 }}
          resources: {{- toYaml .Values.router.resources | nindent 12 }}
      volumes:
        {{- include "quorate.secretVolumes" $process | nindent 8 }}
        {{- with .Values.secrets.files }}
        - {name: files, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- if .Values.vpcEndpoints }}
        - {name: vpc-endpoints, configMap: {name: quorate-vpc-endpoints}}
        {{- end }}
        {{- if .Values.rollout.enabled }}
        - {name: rollout, configMap: {name: quorate-rollout}}
        {{- end }}
{{- end }}
