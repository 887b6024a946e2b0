# Not listed in kustomization.yaml, so that `kubectl delete --kustomize` keeps the backups.
# Choose a storage class that outlives the members' volumes and can be mounted in each of their zones.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kvd-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 8Gi }
