{{/*
The stretch cluster. A release is a region that uses it, or with `stretch.share` one region's share of it. As in
_features.tpl, the values may be missing.
*/}}

{{/* Not empty if the release is a share. */}}
{{- define "quorate.isShare" -}}
{{- if (.Values.stretch).share }}true{{ end }}
{{- end }}

{{/* The release's zones, as a JSON object like `zones`. A share has one, which is its region and any of its machines. */}}
{{- define "quorate.zones" -}}
{{- if include "quorate.isShare" . }}
{{- dict .Values.region (dict "name" "" "storageNodes" (.Values.stretch.storageNodes | default 1)) | toJson }}
{{- else }}
{{- toJson .Values.zones }}
{{- end }}
{{- end }}

{{/* The DNS suffix of storage nodes for each zone of the release's cluster, as a JSON object. */}}
{{- define "quorate.nodeDomains" -}}
{{- if include "quorate.isShare" . }}
{{- toJson (.Values.stretch.domains | default dict) }}
{{- else }}
{{- $domains := dict }}
{{- range $az, $_ := .Values.zones }}
{{- $_ := set $domains $az (print "storage." (include "quorate.domain" $)) }}
{{- end }}
{{- toJson $domains }}
{{- end }}
{{- end }}

{{/* The variables that the stretch cluster gives a role, as a JSON object. Takes `root` and `role`. */}}
{{- define "quorate.stretchVariables" -}}
{{- $stretch := .root.Values.stretch | default dict }}
{{- $roundTrip := $stretch.roundTripMs | int | toString }}
{{- $variables := dict }}
{{- if $stretch.share }}
{{- $_ := set $variables "QUORATE_ROUND_TRIP_MS" $roundTrip }}
{{- if eq .role "admin" }}
{{- $_ := set $variables "QUORATE_STRETCH_REGIONS" (keys ($stretch.domains | default dict) | sortAlpha | join ",") }}
{{- end }}
{{- else if include "quorate.usesStretch" . }}
{{- $addresses := list }}
{{- range $region, $domain := $stretch.domains }}
{{- $addresses = append $addresses (printf "storage-%s-0.%s:7000" $region $domain) }}
{{- end }}
{{- $_ := set $variables "QUORATE_STRETCH_CATALOG" (join "," $addresses) }}
{{- $_ := set $variables "QUORATE_STRETCH_TLS" "/stretch-tls" }}
{{- $_ := set $variables "QUORATE_STRETCH_ROUND_TRIP_MS" $roundTrip }}
{{- end }}
{{- toJson $variables }}
{{- end }}

{{/* Not empty if a role of a region connects to the stretch cluster. Takes `root` and `role`. */}}
{{- define "quorate.usesStretch" -}}
{{- $stretch := .root.Values.stretch | default dict }}
{{- if and $stretch.domains (not $stretch.share) (ne .role "storagenode") }}true{{ end }}
{{- end }}
