# Replica r1 of prime-etcd; ../README.md derives the others from it. Each replica is its own StatefulSet, because the
# pods of one set share their secrets.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd-r1
  labels: {app: prime-etcd-replica, replica: r1}
spec:
  serviceName: prime-etcd-replicas
  replicas: 1 # never more: two replicas with one key would equivocate
  updateStrategy:
    type: OnDelete # otherwise a new image would restart all replicas at once
  selector:
    matchLabels: {app: prime-etcd-replica, replica: r1}
  template:
    metadata:
      labels: {app: prime-etcd-replica, replica: r1}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # a service named etcd would set ETCD_* variables
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity: # one replica per node, so four replicas need four nodes
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: prime-etcd-replica}
      containers:
        - name: replica
          image: prime:1.10.0
          command: [/usr/bin/prime-etcd]
          args: [replica, --dir, /data/replica, --settings, /settings, --admin, ":8100"]
          ports:
            - {name: replicas, containerPort: 7100, protocol: TCP}
            - {name: datagrams, containerPort: 7100, protocol: UDP}
            - {name: clients, containerPort: 7101, protocol: TCP}
            - {name: admin, containerPort: 8100, protocol: TCP}
          startupProbe: # allows an hour for loading a large state, before the liveness probe starts
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 6
            failureThreshold: 720
          livenessProbe: # does not depend on the other replicas
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 3
          readinessProbe: # the replica has a quorum, and is not behind
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 6
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 6Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /settings, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: settings
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: etcd-r1-settings}
              - secret: {name: etcd-r1-key}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: 40Gi # up to 16 GiB of write-ahead log, plus the store and its checkpoints
