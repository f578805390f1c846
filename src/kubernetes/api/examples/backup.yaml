apiVersion: ferrymq.io/v1alpha1
kind: Backup
metadata:
  name: orders-before-the-sale
spec:
  cluster: orders
  deletionPolicy: Delete
