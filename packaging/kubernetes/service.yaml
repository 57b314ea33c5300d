# The service "order" on PostgreSQL with capture. It connects straight to its database, and
# the chart's agents run phase two. docs/operate/containers.md says what to change.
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
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: order
          image: REGISTRY/order
          env:
            - {name: DATABASE_URL, value: "postgresql://order@db/orders"}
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
        - name: ca
          configMap: {name: treaty-ca}
