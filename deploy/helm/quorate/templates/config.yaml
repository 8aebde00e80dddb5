{{- include "quorate.checkBackupStore" . }}
{{- $domain := include "quorate.domain" . }}
{{- $members := list }}
{{- $addresses := list }}
{{- range $az, $suffix := include "quorate.nodeDomains" . | fromJson }}
{{- $address := printf "storage-%s-0.%s:7000" $az $suffix }}
{{- $addresses = append $addresses $address }}
{{- $members = append $members (printf "storage-%s-0@%s=%s" $az $az $address) }}
{{- end -}}
# Settings that several processes share; every key is the variable of a flag (see docs/run/settings.md).
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-storage
  namespace: {{ quote .Release.Namespace }}
data:
  # For `quorate status` and other commands, in any pod.
  QUORATE_ADMIN: admin.{{ $domain }}:50051
  QUORATE_INITIAL_CLUSTER: >-
    {{ join "," $members }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-client
  namespace: {{ quote .Release.Namespace }}
data:
  QUORATE_ADMIN: admin.{{ $domain }}:50051
  QUORATE_CATALOG: >-
    {{ join "," $addresses }}
  QUORATE_REGION: {{ include "quorate.isShare" . | empty | ternary .Values.region "stretch" | quote }}
  QUORATE_ACCOUNT_ID: {{ quote .Values.accountId }}
