# Frontend front1 of prime-etcd; ../README.md derives the others from it. Each frontend has its own key, and so its own
# StatefulSet.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd-front1
  labels: {app: prime-etcd-frontend, frontend: front1}
spec:
  serviceName: prime-etcd
  replicas: 1 # never more: two frontends must not share a key
  updateStrategy:
    type: OnDelete # otherwise a new image would restart all frontends at once
  selector:
    matchLabels: {app: prime-etcd-frontend, frontend: front1}
  template:
    metadata:
      labels: {app: prime-etcd-frontend, frontend: front1}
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: # a replica's node must not have a frontend's key
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: prime-etcd-replica}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 50
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: prime-etcd-frontend}
      containers:
        - name: frontend
          image: prime:1.10.0
          command: [/usr/bin/prime-etcd]
          args:
            - serve
            - --dir=/settings
            - --data-dir=/data/frontend
            - --name=front1
            - --auto-compaction-retention=1h # otherwise the history grows until it fills the quota
            - --listen=:2379
            - --listen-metrics=:2381
            - --advertise-client-urls=https://etcd-front1-0.prime-etcd.default.svc.cluster.local:2379
            - --cert-file=/tls/tls.crt
            - --key-file=/tls/tls.key
            - --trusted-ca-file=/tls/ca.crt
            - --client-cert-auth
          ports:
            - {name: clients, containerPort: 2379, protocol: TCP}
            - {name: metrics, containerPort: 2381, protocol: TCP}
          startupProbe: # allows an hour for loading a large store, before the liveness probe starts
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 6
            failureThreshold: 720
          livenessProbe: # does not depend on the replicas
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 3
          readinessProbe: # the frontend has caught up, and reaches a quorum
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 6
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /settings, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: settings
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: etcd-front1-settings}
              - secret: {name: etcd-front1-key}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: etcd-front1-tls}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests:
            storage: 10Gi # the frontend's copy of the store
