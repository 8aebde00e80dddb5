{{/* Generated and own secrets, mounted where the image's `quorate` expects them. */}}

{{/* Not empty if the Deployment `secrets` has something to generate. */}}
{{- define "quorate.generatesSecrets" -}}
{{- with .Values.secrets }}
{{- if not (and .masterKey .rootKey (or .endpointCertificate (include "quorate.isShare" $)) .clusterCertificates) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The command that prints a copy of the generated secrets. */}}
{{- define "quorate.saveCommand" -}}
kubectl -n {{ .Release.Namespace }} exec deploy/secrets -- quorate-secrets save
{{- end }}

{{/* The source of a projected volume with a role's certificate. Takes `root` and `role`. */}}
{{- define "quorate.certificateSource" -}}
- secret:
    name: {{ get .root.Values.secrets.clusterCertificates .role | default (print "quorate-" .role) | quote }}
    items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
{{- end }}

{{/* The source of a projected volume with the file `stage`, without which no process starts. Takes `root` and `role`. */}}
{{- define "quorate.stageSource" -}}
{{- if include "quorate.generatesSecrets" .root -}}
- secret: {name: quorate-{{ .role }}, items: [{key: stage, path: stage}]}
{{- else -}}
- configMap: {name: quorate-stage}
{{- end }}
{{- end }}

{{/* The volume with what `quorate` commands need. */}}
{{- define "quorate.operatorVolume" -}}
{{- $own := .Values.secrets }}
{{- if or $own.rootKey $own.clusterCertificates -}}
- name: operator-secrets
  projected:
    defaultMode: 0440
    sources:
      {{- include "quorate.certificateSource" (dict "root" . "role" "operator") | nindent 6 }}
      - secret: {name: {{ $own.rootKey | default "quorate-operator" | quote }}, items: [{key: root.key, path: root.key}]}
{{- else -}}
- {name: operator-secrets, secret: {secretName: quorate-operator, defaultMode: 0440}}
{{- end }}
{{- end }}

{{/* The volumes with a process's secrets. Takes `root` and `role`. */}}
{{- define "quorate.secretVolumes" -}}
{{- $own := .root.Values.secrets }}
{{- if or $own.masterKey $own.clusterCertificates -}}
- name: process-secrets
  projected:
    defaultMode: 0440
    sources:
      {{- include "quorate.certificateSource" . | nindent 6 }}
      {{- include "quorate.stageSource" . | nindent 6 }}
      - secret: {name: {{ $own.masterKey | default (print "quorate-" .role) | quote }}, items: [{key: master.key, path: master.key}]}
      {{- if not (or $own.masterKey (eq .role "storagenode")) }}
      - secret: {name: quorate-{{ .role }}, items: [{key: backup-hold, path: backup-hold}]}
      {{- end }}
{{- else -}}
- {name: process-secrets, secret: {secretName: quorate-{{ .role }}, defaultMode: 0440}}
{{- end }}
{{- if eq .role "router" }}
- {name: endpoint-secrets, secret: {secretName: {{ $own.endpointCertificate | default "quorate-endpoint" | quote }}, defaultMode: 0440}}
{{- end }}
{{ include "quorate.operatorVolume" .root }}
{{- with .root.Values.s3.caSecret }}
- {name: s3-ca, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
{{- end }}
{{- if (.root.Values.globalTables).regions }}
- {name: region-tls, secret: {secretName: {{ .root.Values.globalTables.certificateSecret | default "region-tls" | quote }}, defaultMode: 0440}}
{{- end }}
{{- if include "quorate.usesStretch" . }}
- {name: stretch-tls, secret: {secretName: {{ .root.Values.stretch.certificateSecret | default "stretch-tls" | quote }}, defaultMode: 0440}}
{{- end }}
{{- end }}

{{/* The mounts of "quorate.secretVolumes". */}}
{{- define "quorate.secretMounts" -}}
- {name: process-secrets, mountPath: /secrets/process, readOnly: true}
{{- if eq .role "router" }}
- {name: endpoint-secrets, mountPath: /secrets/endpoint, readOnly: true}
{{- end }}
- {name: operator-secrets, mountPath: /secrets/operator, readOnly: true}
{{- if .root.Values.s3.caSecret }}
- {name: s3-ca, mountPath: /s3, readOnly: true}
{{- end }}
{{- if (.root.Values.globalTables).regions }}
- {name: region-tls, mountPath: /region-tls, readOnly: true}
{{- end }}
{{- if include "quorate.usesStretch" . }}
- {name: stretch-tls, mountPath: /stretch-tls, readOnly: true}
{{- end }}
{{- end }}
