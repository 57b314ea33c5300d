# docs/operate/containers.md explains how to install and upgrade this chart.

image:
  repository: "" # required: where you pushed the image of `make image`
  tag: "" # empty: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []

# The prefix of every xid; never change it. Empty: RELEASE.NAMESPACE:7090.
coordinator: ""

# Without a URL, one node keeps the store on its volume. With one, a group of nodes
# shares the store in your database.
store:
  url: "" # postgresql://treaty@db1,db2/treaty; with --set, write the comma as \,
  passwordSecret: "" # a Secret with the password
  passwordKey: password # its key in that Secret
  migrate: false # true: stops the single node, and runs a Job that copies its store to the URL

group:
  replicas: 3
  # HAProxy sends the Service's HTTP connections to the leader.
  proxy:
    image: haproxy:2.6 # add your registry if the container runtime refuses short names
    replicas: 2
    resources:
      requests: {cpu: 10m, memory: 32Mi}

# Each node's data directory. In a group it holds only a few small files.
persistence:
  size: 10Gi
  storageClass: ""

# treatyd reads these at the store's first start only.
credentials:
  # Your Secret with the keys admin-password, prometheus.metrics.token, and any other
  # LABEL.SCOPE.token and APPLICATION.key. Empty: the chart generates a Secret.
  existingSecret: ""
  # The applications that get a key in the generated Secret.
  applications: []

agents:
  # A Secret with tls.crt and tls.key. Empty: the chart generates a CA and a certificate.
  tlsSecret: ""
  # A Secret with ca.crt. If it is set, agents need a client certificate from that CA.
  clientCASecret: ""

http:
  # A Secret with tls.crt and tls.key, and ca.crt for the PodMonitor.
  # Empty: the generated certificate, which has the names below.
  tlsSecret: ""
  # Accepted Host names besides those of the Services and pods, such as your Ingress's.
  names: []

# `treaty agent`, which runs phase two of AT mode. Without databases it is left out.
phaseTwo:
  databases: [] # postgresql://treaty@db/shop, without the password
  passwordSecret: "" # a Secret with the key password
  application: treaty-agent
  # A Secret with the key APPLICATION.key. Empty: that of `credentials`, so list the application there.
  keySecret: ""
  # A Secret with ca.crt for agents.tlsSecret, and with tls.crt and tls.key for agents.clientCASecret.
  tlsSecret: ""
  secrets: [] # each is mounted at /run/treaty/secrets/NAME, for a URL's password_file or sslrootcert
  replicas: 2
  resources:
    requests: {cpu: 100m, memory: 64Mi}

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # The token's key in the Secret of `credentials`. Empty: prometheus.metrics.token.
  tokenKey: ""

# Any setting of treaty.conf(5), such as `late_after: 5min`. These override the chart's.
# Quote "off", and numbers of over 15 digits: Helm reads off as false, and rounds such numbers.
settings: {}

# Further Secrets for settings that name a file. Each is mounted at /run/treaty/secrets/NAME.
secrets: []

# For treatyd's container, as in a pod's specification. A variable overrides a setting.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Listen on IPv6 as well as IPv4. Pods with an IPv6 address need it.
ipv6: false

# The user and group of all pods. auto: the platform assigns them, as OpenShift does.
userId: 65532

# For all pods. They do not call the Kubernetes API, and mount no token for it.
serviceAccount:
  create: false
  name: "" # empty: the StatefulSet's name if the chart creates it, else the namespace's default
  annotations: {}

resources:
  requests: {cpu: 500m, memory: 512Mi}
podLabels: {} # for all pods
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {} # empty: the nodes prefer different machines
priorityClassName: ""
clusterDomain: cluster.local
