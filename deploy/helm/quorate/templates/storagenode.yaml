{{- $process := dict "root" . "role" "storagenode" }}
{{- $domains := include "quorate.nodeDomains" . | fromJson }}
{{- $security := dict "fsGroup" 10001 "fsGroupChangePolicy" "OnRootMismatch" }}
{{- $perHost := include "quorate.nodesPerHost" . | int }}
{{- with .Values.zones }}
{{- if ne (list .az1.name .az2.name .az3.name | uniq | len) 3 }}
{{- fail "zones: az1, az2 and az3 need three different names, or one zone's failure stops the cluster" }}
{{- end }}
{{- end -}}
# Storage nodes: one StatefulSet per zone, tied to it by its nodeSelector. Kubernetes does not restart their pods when
# the sets change, because three sets would do so at the same time: see docs/run/kubernetes.md, "Upgrade".
apiVersion: v1
kind: Service
metadata:
  name: storage
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "quorate.labels" "storagenode" }}
spec:
  clusterIP: None
  # Storage nodes find each other by name before any of them can be ready, and one that is being rebuilt must be reached.
  publishNotReadyAddresses: true
  selector: {{ include "quorate.labels" "storagenode" }}
  ports:
    - {name: link, port: 7000, targetPort: link}
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: tcp}
    - {name: metrics, port: 9090, targetPort: metrics}
---
# One voluntary disruption at a time over all zones: two of three replicas of everything stay. It holds for `kubectl drain`
# and for upgrades. A node that is being rebuilt or is far behind is not ready, and so uses the budget up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: storage
  namespace: {{ quote .Release.Namespace }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "quorate.labels" "storagenode" }}
{{- range $az, $zone := include "quorate.zones" . | fromJson }}
{{- $fixed := dict "QUORATE_ADVERTISE" (printf "$(QUORATE_NAME).%s:7000" (get $domains $az)) }}
{{- $labels := printf "{app.kubernetes.io/name: quorate, app.kubernetes.io/component: storagenode, quorate/az: %s}" $az }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: storage-{{ $az }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ $labels }}
  {{- if $.Values.rollout.enabled }}
  annotations: {quorate/release-checksum: {{ include "quorate.checksum" $ | quote }}}
  {{- end }}
spec:
  serviceName: storage
  replicas: {{ mul $zone.storageNodes $perHost }}
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        {{- include "quorate.annotations" $ | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # With fewer machines than `minDomains` the skew counts from 0, so `maxSkew` is the most that a machine gets.
      # Anti-affinity would keep further pods from these machines when `nodesPerHost` is raised.
      topologySpreadConstraints:
        - maxSkew: {{ $perHost }}
          minDomains: 10000
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ include "quorate.labels" "storagenode" }}
      {{- include "quorate.pod" (dict "root" $ "zone" $zone.name "security" $security) | nindent 6 }}
      containers:
        - name: storagenode
          {{- include "quorate.container" $ | nindent 10 }}
          args: [storagenode]
          {{- include "quorate.environment" (dict "root" $ "role" "storagenode" "configMap" "quorate-storage" "az" $az "fixed" $fixed "settings" $.Values.storage.settings) | nindent 10 }}
          ports:
            - {name: link, containerPort: 7000}
            - {name: grpc, containerPort: 50051}
            - {name: metrics, containerPort: 9090}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- include "quorate.secretMounts" $process | nindent 12 }}
          {{- include "quorate.probes" (dict "period" 5 "timeout" 3) | nindent 10 }}
          resources: {{- toYaml $.Values.storage.resources | nindent 12 }}
      volumes:
        {{- include "quorate.secretVolumes" $process | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $.Values.storage.size }}}
{{- end }}
