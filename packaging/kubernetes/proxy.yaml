# treaty-proxy as the sidecar of the service "order", and an agent for its MySQL or MariaDB database.
# It needs Kubernetes 1.29 or later. docs/operate/containers.md says what to change.
apiVersion: v1
kind: ConfigMap
metadata:
  name: order-proxy
data:
  TREATY_PROXY_LISTEN: mysql://127.0.0.1:3307
  TREATY_PROXY_DATABASE: mysql://treaty@db/orders
  TREATY_PROXY_PASSWORD_FILE: /run/treaty/database/password
  TREATY_PROXY_COORDINATOR: tls://treaty-0.treaty-nodes:7090 # in a cluster, list every node
  TREATY_PROXY_COORDINATOR_CA_FILE: /run/treaty/ca/ca.crt
  TREATY_PROXY_APPLICATION: order
  TREATY_PROXY_KEY_FILE: /run/treaty/key/order.key
  TREATY_PROXY_METRICS_LISTEN: ":7093" # the kubelet probes the pod's address
  TREATY_PROXY_STOP_DELAY: 5s
  TREATY_PROXY_STOP_TIMEOUT: 10s
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: order
spec:
  replicas: 2
  selector:
    matchLabels: {app: order}
  template:
    metadata:
      labels: {app: order}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 45 # the service's stop, then stop_delay and stop_timeout
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: treaty-proxy
          image: REGISTRY/treaty:0.10.0
          restartPolicy: Always # a native sidecar: it starts before the service, and stops after it
          command: [/usr/bin/treaty, proxy]
          envFrom: [{configMapRef: {name: order-proxy}}]
          ports: [{name: proxy-metrics, containerPort: 7093}]
          startupProbe:
            httpGet: {path: /healthz, port: proxy-metrics}
            periodSeconds: 1
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /healthz, port: proxy-metrics}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 64Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: # without subPath, which would hide a changed Secret
            - {name: database, mountPath: /run/treaty/database, readOnly: true}
            - {name: key, mountPath: /run/treaty/key, readOnly: true}
            - {name: ca, mountPath: /run/treaty/ca, readOnly: true}
      containers:
        - name: order
          image: REGISTRY/order
          env:
            - {name: DATABASE_URL, value: "mysql://order@127.0.0.1:3307/orders"}
            - {name: TREATY_COORDINATOR_URL, value: "https://treaty:7091"}
            - {name: TREATY_CA_FILE, value: /run/treaty/ca/ca.crt}
            - {name: TREATY_TOKEN_FILE, value: /run/treaty/token/token}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: ca, mountPath: /run/treaty/ca, readOnly: true}
            - {name: token, mountPath: /run/treaty/token, readOnly: true}
      volumes:
        - name: token
          secret: {secretName: order-token}
        - name: database
          secret: {secretName: order-database}
        - name: key
          secret: {secretName: treaty-credentials, items: [{key: order.key, path: order.key}]}
        - name: ca
          configMap: {name: treaty-ca}
---
# Runs phase two while the service has no pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: order-phase-two
spec:
  replicas: 1
  selector:
    matchLabels: {app: order-phase-two}
  template:
    metadata:
      labels: {app: order-phase-two}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: treaty-agent
          image: REGISTRY/treaty:0.10.0
          command: [/usr/bin/treaty, agent, run]
          envFrom: [{configMapRef: {name: order-proxy}}]
          ports: [{name: proxy-metrics, containerPort: 7093}]
          startupProbe:
            httpGet: {path: /healthz, port: proxy-metrics}
            periodSeconds: 1
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /healthz, port: proxy-metrics}
            timeoutSeconds: 5
          readinessProbe: # an update keeps the old pod until the new one can run phase two
            httpGet: {path: /readyz, port: proxy-metrics}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: database, mountPath: /run/treaty/database, readOnly: true}
            - {name: key, mountPath: /run/treaty/key, readOnly: true}
            - {name: ca, mountPath: /run/treaty/ca, readOnly: true}
      volumes:
        - name: database
          secret: {secretName: order-database}
        - name: key
          secret: {secretName: treaty-credentials, items: [{key: order.key, path: order.key}]}
        - name: ca
          configMap: {name: treaty-ca}
