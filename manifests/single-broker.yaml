# One broker, for a laptop or a test: nothing survives the loss of its volume.
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata:
  name: scratch
spec:
  replicas: 1
  storage:
    size: 1Gi
    reclaimPolicy: Delete
