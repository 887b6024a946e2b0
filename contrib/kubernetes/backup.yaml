# Needs the volume claim in backup-volume.yaml.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kvd-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600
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
            - name: backup
              image: kvd
              command: [kvctl, --endpoints, "http://kvd:2379", backup, --to, /backups/kvd, --keep, "14"]
              # With authentication, this Secret must set ETCDCTL_USERNAME and ETCDCTL_PASSWORD.
              envFrom:
                - secretRef: { name: kvd-backup, optional: true }
              # A download streams, so its memory does not grow with the data.
              resources:
                requests: { cpu: 100m, memory: 256Mi }
                limits: { cpu: "1", memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: kvd-backups }
