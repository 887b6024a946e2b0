# A three-member cluster with nightly backups. See docs/deploy/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - cluster.yaml
  - backup.yaml
images:
  # Replace with the image that you built from contrib/container/Containerfile.
  - name: kvd
    newName: registry.example.com/kvd
    newTag: "1"
