# Restores a backup into the volume of the stopped member kvd-0, and keeps its previous data in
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
          env:
            # A file name in /backups/kvd. If it is empty, the newest backup is restored. With "none", the
            # data is only moved aside.
            - { name: BACKUP, value: "" }
          command:
            - sh
            - -ec
            - |
              rm -rf restored
              [ "$BACKUP" = none ] || kvctl restore "/backups/kvd/$BACKUP" --data-dir restored || { ls /backups/kvd; exit 1; }
              [ ! -e default ] || mv default "replaced.$(date +%s)"
              [ "$BACKUP" = none ] || mv restored default
          # A restore holds all keys in memory. If you raise the members' limit, raise this one too.
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { cpu: "2", memory: 1Gi }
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
