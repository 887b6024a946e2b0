# Restores the newest backup into the volume of one stopped member, and keeps its previous data in
# /var/lib/kvd/replaced.*. See docs/deploy/kubernetes.md, which replaces MEMBER and IMAGE.
apiVersion: batch/v1
kind: Job
metadata:
  name: restore-MEMBER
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
          envFrom:
            - configMapRef: { name: kvd }
          command:
            - sh
            - -ec
            - |
              rm -rf restored
              kvctl restore /backups/kvd --data-dir restored --name MEMBER --initial-cluster "$ETCD_INITIAL_CLUSTER"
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
          persistentVolumeClaim: { claimName: data-MEMBER }
        - name: backups
          persistentVolumeClaim: { claimName: kvd-backups }
