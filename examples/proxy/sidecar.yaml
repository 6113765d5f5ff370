# A deployment whose pods each call the cluster through their own proxy, at /run/prime/proxy/proxy.sock.
# All use one key. The proxy creates the subdirectory, because it refuses the world-writable root of an emptyDir.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      securityContext: # the socket admits only the proxy's user, so both containers run as that user
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: proxy
          restartPolicy: Always # a sidecar starts before the caller and stops after it (Kubernetes 1.29 or later)
          image: prime:1.10.0
          command: [/usr/bin/prime]
          args: [proxy, --dir=/settings, --key=/settings/client.key, --socket=/run/prime/proxy/proxy.sock,
                 "--admin=:8300"]
          ports:
            - {name: proxy-admin, containerPort: 8300} # only /readyz and /metrics; scrape it in the job prime-proxy
          startupProbe: # the port opens after the socket, so the caller's first request is accepted
            tcpSocket: {port: 8300}
            periodSeconds: 1
            failureThreshold: 60
          readinessProbe: # remove it if the pod should get traffic while the cluster is down
            httpGet: {path: /readyz, port: 8300}
            periodSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 100Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: settings, mountPath: /settings, readOnly: true}
            - {name: socket, mountPath: /run/prime}
      containers:
        - name: web
          image: web # your program
          volumeMounts:
            - {name: socket, mountPath: /run/prime}
      volumes:
        - {name: socket, emptyDir: {}}
        - name: settings
          secret: {secretName: prime-client, defaultMode: 0440}
