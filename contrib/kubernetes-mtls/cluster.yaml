apiVersion: v1
kind: ConfigMap
metadata:
  name: kvd
data:
  ETCD_INITIAL_CLUSTER: kvd-0=https://kvd-0.kvd-members:2380,kvd-1=https://kvd-1.kvd-members:2380,kvd-2=https://kvd-2.kvd-members:2380
  ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  # The kubelet has no client certificate, so the probes use this port, which serves no keys.
  ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  ETCD_CERT_FILE: /etc/kvd/member.crt
  ETCD_KEY_FILE: /etc/kvd/member.key
  ETCD_TRUSTED_CA_FILE: /etc/kvd/client-ca.crt
  ETCD_CLIENT_CERT_AUTH: "true"
  ETCD_PEER_CERT_FILE: /etc/kvd/member.crt
  ETCD_PEER_KEY_FILE: /etc/kvd/member.key
  ETCD_PEER_TRUSTED_CA_FILE: /etc/kvd/ca.crt
  ETCD_PEER_CLIENT_CERT_AUTH: "true"
  # For `kubectl exec kvd-0 -- kvctl`.
  ETCDCTL_ENDPOINTS: https://localhost:2379
  ETCDCTL_CA_FILE: /etc/kvctl/ca.crt
  ETCDCTL_CERT_FILE: /etc/kvctl/admin.crt
  ETCDCTL_KEY_FILE: /etc/kvctl/admin.key
---
apiVersion: v1
kind: Service
metadata:
  name: kvd-members
spec:
  ports:
    - { name: metrics, port: 2381 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvd
spec:
  template:
    spec:
      containers:
        - name: kvd
          env:
            # Kustomize moves patched variables to the front, and $(NAME) expands only from earlier ones.
            - name: ETCD_NAME
            - name: NAMESPACE
            - name: ETCD_LISTEN_PEER_URLS
              value: https://0.0.0.0:2380
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: https://$(ETCD_NAME).kvd-members:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: https://$(ETCD_NAME).kvd-members.$(NAMESPACE).svc:2379
          ports:
            - { name: metrics, containerPort: 2381 }
          startupProbe:
            httpGet: { port: metrics }
          livenessProbe:
            httpGet: { port: metrics }
          readinessProbe:
            httpGet: { port: metrics }
          volumeMounts:
            - { name: tls, mountPath: /etc/kvd, readOnly: true }
            - { name: admin, mountPath: /etc/kvctl, readOnly: true }
      # 288 is mode 0440. kvd reloads the certificates after the kubelet has updated a Secret's volume.
      volumes:
        - name: tls
          secret: { secretName: kvd-tls, defaultMode: 288 }
        - name: admin
          secret: { secretName: kvd-admin, defaultMode: 288 }
