{{/* Parts that the pods share. */}}

{{- define "quorate.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The labels of a component, whose name is the argument. Selectors use them, so they must never change. */}}
{{- define "quorate.labels" -}}
{app.kubernetes.io/name: quorate, app.kubernetes.io/component: {{ . }}}
{{- end }}

{{/* The storage nodes of a machine. `helm upgrade --reuse-values` from an older chart lacks the value. */}}
{{- define "quorate.nodesPerHost" -}}
{{ .Values.nodesPerHost | default 1 | int }}
{{- end }}

{{/* The DNS suffix of the release's Services. */}}
{{- define "quorate.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Fails if deleting the namespace would leave no backups, unless the values say `none`. */}}
{{- define "quorate.checkBackupStore" -}}
{{- $s3 := .Values.s3 }}
{{- if not $s3.backupStore }}
{{- fail "s3.backupStore is required: set it to s3://BUCKET/PREFIX (the value of QUORATE_BACKUP_STORE, if your Secret quorate-s3 has one), or to none for a cluster without backups" }}
{{- end }}
{{- $inNamespace := printf "^https?://([a-z0-9-]+|[a-z0-9-]+[.]%s|[a-z0-9.-]+[.]%[1]s[.]svc([.][a-z0-9.-]*)?)(:[0-9]+)?(/|$)" .Release.Namespace }}
{{- if and (ne $s3.backupStore "none") (regexMatch $inNamespace $s3.endpoint) }}
{{- fail "s3.endpoint lies in this namespace, so the backups would be deleted with the data: name a service outside of it" }}
{{- end }}
{{- end }}

{{/* A container's image and restrictions. It ends with `securityContext`, to which a caller may add. */}}
{{- define "quorate.container" -}}
image: {{ include "quorate.image" . }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A pod's user and placement. Takes `root`, and optionally `zone` and further fields of the context as `security`. */}}
{{- define "quorate.pod" -}}
{{- $values := .root.Values -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  {{- with .security }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  seccompProfile: {type: RuntimeDefault}
{{- $selector := deepCopy $values.nodeSelector }}
{{- with .zone }}
{{- $_ := set $selector "topology.kubernetes.io/zone" . }}
{{- end }}
{{- with $selector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with $values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {name: {{ quote . }}}
  {{- end }}
{{- end }}
{{- end }}

{{/* Spreads a component, whose name is the argument, over the zones. */}}
{{- define "quorate.spread" -}}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ include "quorate.labels" . }}
{{- end }}

{{/* The annotations of a process's pod. */}}
{{- define "quorate.annotations" -}}
{{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" "9090" }}
{{- if .Values.rollout.enabled }}
{{- $config := include (print .Template.BasePath "/config.yaml") . }}
{{- $_ := set $annotations "quorate/config-checksum" (sha256sum $config) }}
{{- end }}
{{- toYaml (mergeOverwrite $annotations .Values.podAnnotations) }}
{{- end }}

{{/* The probes of a process. The argument has `period` and `timeout` of the readiness probe. */}}
{{- define "quorate.probes" -}}
startupProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 2
  failureThreshold: 150
livenessProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: metrics}
  periodSeconds: {{ .period }}
  timeoutSeconds: {{ .timeout }}
{{- end }}

{{/*
The variables of a process. Takes `root`, its `role`, the name of its `configMap` and its `settings`. Optional are a storage node's
`az`, the `defaults` that settings override, and `fixed` variables, which may refer to $(QUORATE_NAME).
*/}}
{{- define "quorate.environment" -}}
{{- $s3 := .root.Values.s3 -}}
envFrom:
  - configMapRef: {name: {{ .configMap }}}
  {{- if $s3.credentialsSecret }}
  - secretRef: {name: {{ quote $s3.credentialsSecret }}}
  {{- else }}
  - secretRef: {name: quorate-s3, optional: true}
  {{- end }}
env:
  - {name: QUORATE_SECRETS_DIR, value: /secrets}
  - {name: QUORATE_INSECURE, value: "false"}
  {{- with .az }}
  - {name: QUORATE_AZ, value: {{ . }}}
  - name: QUORATE_HOST_NAME
    valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
  {{- end }}
  - name: QUORATE_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  {{- range $name, $value := .fixed }}
  - {name: {{ $name }}, value: {{ quote $value }}}
  {{- end }}
  {{- $variables := dict }}
  {{- range $name, $value := dict
        "QUORATE_BACKUP_STORE" $s3.backupStore
        "QUORATE_BUCKETS" $s3.buckets
        "AWS_ENDPOINT_URL_S3" $s3.endpoint
        "QUORATE_S3_REGION" $s3.region
        "QUORATE_S3_USE_ROLE" $s3.useRole
        "QUORATE_S3_CA_BUNDLE" (and $s3.caSecret "/s3/ca.crt") }}
  {{- if $value }}
  {{- $_ := set $variables $name $value }}
  {{- end }}
  {{- end }}
  {{- $ofFeatures := include "quorate.featureVariables" . | fromJson }}
  {{- range list .defaults $ofFeatures .root.Values.settings .settings }}
  {{- range $name, $value := . }}
  {{- $_ := set $variables $name $value }}
  {{- end }}
  {{- end }}
  {{- if and $ofFeatures.QUORATE_DAX_PORTS (not $variables.QUORATE_DAX_ADDRESS) }}
  # DAX clients connect to each router by the address that it names.
  - name: QUORATE_DAX_ADDRESS
    valueFrom: {fieldRef: {fieldPath: status.podIP}}
  {{- end }}
  {{- range $name, $value := $variables }}
  {{- /* toJson writes large numbers without an exponent. Kubernetes would expand $(NAME). */}}
  {{- $text := kindIs "string" $value | ternary $value (toJson $value) | replace "$" "$$" }}
  - {name: {{ $name }}, value: {{ toJson $text }}}
  {{- end }}
{{- end }}
