# The cluster in ../kubernetes with mTLS on both ports. It needs the Secrets kvd-tls and kvd-admin; see
# docs/deploy/kubernetes.md. Use it for a new cluster only, because members store each other's URL scheme.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
patches:
  - path: cluster.yaml
  - target: { kind: CronJob }
    path: backup.yaml
  # Lets Prometheus scrape. Network policies do not apply to the kubelet's probes.
  - target: { kind: NetworkPolicy }
    patch: |
      - op: add
        path: /spec/ingress/-
        value:
          ports: [{ port: 2381 }]
          from:
            - namespaceSelector:
                matchLabels: { kubernetes.io/metadata.name: monitoring }
