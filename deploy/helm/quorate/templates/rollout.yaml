{{- if .Values.rollout.enabled -}}
# Restarts outdated storage nodes one at a time, then lets admins and routers start a new image.
# It is ready when the whole release runs, so `helm upgrade --wait` and GitOps controllers wait for it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rollout
  namespace: {{ quote .Release.Namespace }}
---
# `rollout` fills it: the entries `admin` and `router` list the images that those may start.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-rollout
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rollout
  namespace: {{ quote .Release.Namespace }}
rules:
  - {apiGroups: [apps], resources: [statefulsets, deployments], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [quorate-rollout], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rollout
  namespace: {{ quote .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rollout}
subjects:
  - {kind: ServiceAccount, name: rollout, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rollout
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "quorate.labels" "rollout" }}
spec:
  replicas: 1
  progressDeadlineSeconds: {{ int .Values.rollout.progressDeadlineSeconds }}
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ include "quorate.labels" "rollout" }}
  template:
    metadata:
      labels: {{ include "quorate.labels" "rollout" }}
      annotations: {prometheus.io/scrape: "false"}
    spec:
      serviceAccountName: rollout
      {{- include "quorate.pod" (dict "root" . "security" (dict "fsGroup" 10001)) | nindent 6 }}
      containers:
        - name: rollout
          {{- include "quorate.container" . | nindent 10 }}
          command: [quorate-rollout]
          args:
            - --checksum={{ include "quorate.checksum" . }}
            - --image={{ include "quorate.image" . }}
            {{- if include "quorate.isShare" . }}
            - --share
            {{- end }}
          envFrom:
            - configMapRef: {name: quorate-client}
          env:
            - {name: QUORATE_SECRETS_DIR, value: /secrets}
          volumeMounts:
            - {name: stage, mountPath: /secrets/process, readOnly: true}
            - {name: operator-secrets, mountPath: /secrets/operator, readOnly: true}
            - {name: tmp, mountPath: /tmp}
          readinessProbe:
            exec: {command: [test, -e, /tmp/ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
      volumes:
        - name: stage
          projected:
            sources:
              {{- include "quorate.stageSource" (dict "root" . "role" "storagenode") | nindent 14 }}
        {{- include "quorate.operatorVolume" . | nindent 8 }}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end }}
