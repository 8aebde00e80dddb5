{{/*
What DAX, VPC endpoints, functions and global tables add to the pods. `helm upgrade --reuse-values` from an older chart
lacks their values, so the templates read them as `(.Values.dax).clusters` and have defaults of their own.
*/}}

{{/* The ports of DAX, as a JSON list. */}}
{{- define "quorate.daxPorts" -}}
{{- $first := (.Values.dax).firstPort | default 8111 | int -}}
{{ untilStep $first (add $first ((.Values.dax).clusters | int) | int) 1 | toJson }}
{{- end }}

{{/* Fails if two listeners of a router have the same port. Such a router would not start. */}}
{{- define "quorate.checkRouterPorts" -}}
{{- $ports := list 8000 9090 50051 }}
{{- if (.Values.globalTables).regions }}
{{- $ports = append $ports 50053 }}
{{- end }}
{{- $further := include "quorate.daxPorts" . | fromJsonArray }}
{{- range .Values.vpcEndpoints }}
{{- $further = append $further .port }}
{{- end }}
{{- range $further }}
{{- if or (has (int .) $ports) (gt (int .) 65535) }}
{{- fail (printf "dax and vpcEndpoints: the routers cannot take the port %d, which is in use or too high" (int .)) }}
{{- end }}
{{- $ports = append $ports (int .) }}
{{- end }}
{{- end }}

{{/* The file of QUORATE_VPC_ENDPOINTS. */}}
{{- define "quorate.vpcEndpointsFile" -}}
{{- $entries := list }}
{{- range .Values.vpcEndpoints }}
{{- $entry := dict "VpcEndpointId" .id "VpcId" .vpcId "Listen" (printf "0.0.0.0:%d" (int .port)) }}
{{- with .policy }}
{{- $_ := set $entry "PolicyDocument" . }}
{{- end }}
{{- $entries = append $entries $entry }}
{{- end }}
{{- toJson $entries }}
{{- end }}

{{/* Not empty if the admins run zip files, whether `functions.code` or a setting says so. */}}
{{- define "quorate.runsZipFiles" -}}
{{- $code := (.Values.functions).code | default false | ternary "on" "off" }}
{{- range list .Values.settings .Values.admin.settings }}
{{- $code = get (. | default dict) "QUORATE_FUNCTION_CODE" | default $code | toString }}
{{- end }}
{{- if eq $code "on" }}true{{ end }}
{{- end }}

{{/* The variables that these features give a role, as a JSON object. Takes `root` and `role`. */}}
{{- define "quorate.featureVariables" -}}
{{- $values := .root.Values }}
{{- $regions := ($values.globalTables).regions }}
{{- $variables := include "quorate.stretchVariables" . | fromJson }}
{{- if $regions }}
{{- $_ := set $variables "QUORATE_REGION_TLS" "/region-tls" }}
{{- end }}

{{- if eq .role "router" }}
{{- with include "quorate.daxPorts" .root | fromJsonArray }}
{{- $_ := set $variables "QUORATE_DAX_PORTS" (printf "%d-%d" (first . | int) (last . | int)) }}
{{- end }}
{{- if $values.vpcEndpoints }}
{{- $_ := set $variables "QUORATE_VPC_ENDPOINTS" "/vpc-endpoints/endpoints.json" }}
{{- end }}
{{- if $regions }}
{{- $_ := set $variables "QUORATE_REGION_LISTEN" "0.0.0.0:50053" }}
{{- end }}
{{- end }}

{{- if eq .role "admin" }}
{{- if ($values.functions).code }}
{{- $_ := set $variables "QUORATE_FUNCTION_CODE" "on" }}
{{- $_ := set $variables "QUORATE_FUNCTION_ENDPOINT" (printf "https://router.%s:8000" (include "quorate.domain" .root)) }}
{{- end }}
{{- if include "quorate.runsZipFiles" .root }}
{{- $_ := set $variables "QUORATE_FUNCTION_RUNNER" "/run/functions/socket" }}
{{- end }}
{{- with ($values.functions).hosts }}
{{- $_ := set $variables "QUORATE_FUNCTION_HOSTS" (join "," .) }}
{{- end }}
{{- if $regions }}
{{- $addresses := list }}
{{- range $name, $address := $regions }}
{{- $addresses = append $addresses (printf "%s=%s" $name $address) }}
{{- end }}
{{- $_ := set $variables "QUORATE_REGION_ENDPOINTS" (join "," $addresses) }}
{{- end }}
{{- end }}
{{- toJson $variables }}
{{- end }}
