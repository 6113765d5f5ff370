# The services and disruption budgets of prime-etcd's replicas and frontends.
apiVersion: v1
kind: Service
metadata:
  name: prime-etcd-replicas
spec:
  clusterIP: None # each replica is addressed by its own name
  publishNotReadyAddresses: true # replicas become ready only after they have found each other
  selector:
    app: prime-etcd-replica
  ports:
    - {name: replicas, port: 7100, protocol: TCP}
    - {name: datagrams, port: 7100, protocol: UDP}
    - {name: clients, port: 7101, protocol: TCP}
---
# Node maintenance evicts one replica at a time. With N replicas, set this to N-1.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: prime-etcd-replicas
spec:
  minAvailable: 3
  selector:
    matchLabels:
      app: prime-etcd-replica
---
# etcd clients connect to this name, which resolves to the frontends that are ready.
apiVersion: v1
kind: Service
metadata:
  name: prime-etcd
spec:
  clusterIP: None
  selector:
    app: prime-etcd-frontend
  ports:
    - {name: clients, port: 2379, protocol: TCP}
    - {name: metrics, port: 2381, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: prime-etcd-frontends
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app: prime-etcd-frontend
