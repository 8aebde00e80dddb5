# A cluster in three zones (docs/run/kubernetes.md). The namespace and the generated Secrets are not part of the set,
# so deleting the set keeps data and keys.
#
#   kubectl create namespace quorate
#   kubectl label namespace quorate pod-security.kubernetes.io/enforce=restricted
#   kubectl -n quorate create secret generic quorate-s3 --from-env-file=s3.env    with QUORATE_BACKUP_STORE
#   kubectl apply -k deploy/kubernetes
#   kubectl -n quorate rollout status deploy/secrets
#   (umask 077; set -C; kubectl -n quorate exec deploy/secrets -- quorate-secrets save >quorate-secrets.json)
#
# Keep that file outside this Kubernetes: without its master key, all data and all backups are lost.
#
# Later changes, another image among them: deploy/kubernetes/upgrade deploy/kubernetes
#
# The files below are rendered from the chart in deploy/helm/quorate. Put your changes into patches of your own.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - config.yaml
  - network.yaml
  - secrets.yaml
  - storagenode.yaml
  - admin.yaml
  - router.yaml
# Where your nodes find the image:
#   docker build -f deploy/Dockerfile -t registry.example.com/quorate:1.0.0rc3 .
#   docker push registry.example.com/quorate:1.0.0rc3
# Without a registry: `kind load docker-image quorate:1.0.0rc3`, `minikube image load quorate:1.0.0rc3`.
images:
  - name: quorate
    newName: quorate
    newTag: 1.0.0rc3
