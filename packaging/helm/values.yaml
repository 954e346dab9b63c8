# Values for Kong's Helm chart, with which its pods run tidegate and form one cluster. See docs/start/kubernetes.md.
image:
  # The chart selects features by Kong's version.
  effectiveSemver: 3.9.3

replicaCount: 3

# Longer than the 15 s of the chart's hook and drain_timeout together.
terminationGracePeriodSeconds: 50

deployment:
  prefixDir:
    # Kubernetes evicts a pod beyond the chart's 256Mi, which the node cannot see. Buffered bodies take at most 16Gi.
    sizeLimit: 20Gi

env:
  # UDP, for IPv4 and IPv6. Without this value the chart sets "off".
  cluster_listen: "[::]:8005"
  # A pod can start before DNS lists any seed, so it cannot derive its address from the route to one.
  cluster_advertise:
    valueFrom:
      fieldRef: { fieldPath: status.podIP }
  # The Service below. The search domains of a pod complete the name.
  cluster_seeds: tidegate-nodes
  cluster_secret:
    valueFrom:
      secretKeyRef: { name: tidegate-cluster, key: secret }

extraObjects:
  # A headless Service: its name has the address of each pod, also of those that are not ready yet.
  - apiVersion: v1
    kind: Service
    metadata:
      name: tidegate-nodes
      namespace: '{{ include "kong.namespace" . }}'
    spec:
      clusterIP: None
      publishNotReadyAddresses: true
      selector:
        app.kubernetes.io/instance: "{{ .Release.Name }}"
        app.kubernetes.io/name: '{{ include "kong.name" . }}'
        app.kubernetes.io/component: app
      ports:
        - { name: cluster, port: 8005, protocol: UDP }
