# Five brokers in three zones. Only storage.size must be given.
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata:
  name: orders
spec:
  replicas: 5
  mirrors: 3
  storage:
    size: 20Gi
    storageClassName: fast
    reclaimPolicy: Retain
    autoGrow: {limit: 100Gi}
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}
  listeners:
    - {name: amqp, protocol: amqp, port: 5672}
    - {name: amqps, protocol: amqp, port: 5671, tls: true, expose: {type: LoadBalancer, host: mq.shop.example}}
  tls: {mode: Generated}
  topologySpread:
    key: topology.kubernetes.io/zone
  upgrade:
    maintenanceWindows:
      - {cron: "0 3 * * 0", duration: 2h, timeZone: Europe/Berlin}
  backup:
    destination:
      s3: {bucket: shop-backups, region: eu-central-1, credentialsSecret: backup-credentials}
    encryptionSecret: backup-key
    schedule: "0 2 * * *"
    retention: {last: 7, maxAge: 30d}
  podTemplate:
    labels: {team: shop}
    nodeSelector: {workload: messaging}
    tolerations: [{key: workload, value: messaging, effect: NoSchedule}]
  config:
    memoryHighWater: 1Gi
