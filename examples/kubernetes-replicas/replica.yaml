# Replica r1; README.md makes the others of it. Each is a set of its own, because the pods of one set get the same
# secrets, and a replica must not have the keys of others.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: r1
  labels: {app: prime, replica: r1}
spec:
  serviceName: prime
  replicas: 1 # never more: two replicas with one key contradict each other
  updateStrategy:
    type: OnDelete # or a new image would restart all replicas at once
  selector:
    matchLabels: {app: prime, replica: r1}
  template:
    metadata:
      labels: {app: prime, replica: r1}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity: # a machine that is lost, or compromised, takes one replica
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: prime}
      containers:
        - name: prime
          image: prime:1.10.0
          # What changes is written to /data; /settings is only read.
          args: [run, --dir, /data/replica, --settings, /settings, --admin, ":8100"]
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
          livenessProbe: # the process works; it need not have found the others
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 3
          readinessProbe: # it takes part, and is not behind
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
              - configMap: {name: r1-settings}
              - secret: {name: r1-key}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: 40Gi # the log has 16 GiB at most, and checkpoints come to it
