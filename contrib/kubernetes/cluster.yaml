# Members read these settings when their pod starts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: kvd
data:
  # These members bootstrap the cluster. Further replicas join through them and need not be listed.
  ETCD_INITIAL_CLUSTER: kvd-0=http://kvd-0.kvd-members:2380,kvd-1=http://kvd-1.kvd-members:2380,kvd-2=http://kvd-2.kvd-members:2380
  ETCD_INITIAL_CLUSTER_STATE: auto
---
# Gives each member a DNS name that follows its pod's IP address.
apiVersion: v1
kind: Service
metadata:
  name: kvd-members
spec:
  clusterIP: None
  # Members must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kvd }
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
---
# Routes clients to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: kvd
spec:
  selector: { app.kubernetes.io/name: kvd }
  ports:
    - { name: client, port: 2379 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvd
spec:
  serviceName: kvd-members
  # New replicas join automatically. Before you lower this number, remove their members.
  replicas: 3
  # No member is ready until all listed members have started once.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update stops a member even while another is down. Use restart.sh instead.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  # Lets the peers see a restarted member's new address before restart.sh stops the next member.
  minReadySeconds: 30
  selector:
    matchLabels: { app.kubernetes.io/name: kvd }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kvd }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: kvd }
      containers:
        - name: kvd
          image: kvd
          envFrom:
            - configMapRef: { name: kvd }
          env:
            - name: ETCD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Peer URLs are the same in every namespace, so the token must make the cluster IDs differ.
            - name: ETCD_INITIAL_CLUSTER_TOKEN
              value: $(NAMESPACE)
            - name: ETCD_LISTEN_PEER_URLS
              value: http://0.0.0.0:2380
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).kvd-members:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).kvd-members.$(NAMESPACE).svc:2379
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
          # Checks liveness only, because an empty member may wait for its peers indefinitely.
          startupProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: client }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # Keeps serving until every node has removed this pod from the Service. SIGTERM then closes the port.
          lifecycle:
            preStop:
              exec: { command: [sleep, "10"] }
          # A CPU limit would delay heartbeats. For memory, see docs/deploy/sizing.md.
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kvd }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvd
spec:
  # A member that is waiting, catching up or has a hung disk is not ready, so it counts as unavailable.
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: kvd }
---
# Without peer TLS, any pod that reaches the peer port can join, and read and change all keys.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kvd
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: kvd }
  ingress:
    - ports: [{ port: 2379 }]
    - ports: [{ port: 2380 }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: kvd }
