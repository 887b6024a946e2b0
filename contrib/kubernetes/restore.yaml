# Restores the newest backup into the volume of the stopped member kvd-0, and keeps its previous data in
# /var/lib/kvd/replaced.*. The other members must start empty. See docs/deploy/kubernetes.md, which replaces IMAGE.
apiVersion: batch/v1
kind: Job
metadata:
  name: kvd-restore
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: restore
          image: IMAGE
          workingDir: /var/lib/kvd
          command:
            - sh
            - -ec
            - |
              rm -rf restored
              kvctl restore /backups/kvd --data-dir restored
              [ ! -e default ] || mv default "replaced.$(date +%s)"
              mv restored default
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kvd }
            - { name: backups, mountPath: /backups, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-kvd-0 }
        - name: backups
          persistentVolumeClaim: { claimName: kvd-backups }
