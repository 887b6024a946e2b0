- op: test
  path: /spec/jobTemplate/spec/template/spec/containers/0/command/2
  value: http://kvd:2379
- op: replace
  path: /spec/jobTemplate/spec/template/spec/containers/0/command/2
  value: https://kvd:2379
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/env
  value:
    - { name: ETCDCTL_CA_FILE, value: /etc/kvctl/ca.crt }
    - { name: ETCDCTL_CERT_FILE, value: /etc/kvctl/admin.crt }
    - { name: ETCDCTL_KEY_FILE, value: /etc/kvctl/admin.key }
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/volumeMounts/-
  value: { name: admin, mountPath: /etc/kvctl, readOnly: true }
- op: add
  path: /spec/jobTemplate/spec/template/spec/volumes/-
  value:
    name: admin
    secret: { secretName: kvd-admin, defaultMode: 288 } # mode 0440
