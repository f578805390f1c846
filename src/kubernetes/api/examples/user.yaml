# A program that reads what a topic brings it, and answers to one queue. Only cluster must be given.
apiVersion: ferrymq.io/v1alpha1
kind: User
metadata:
  name: billing
spec:
  cluster: orders
  permissions:
    - virtualHost: /
      read: "^payments$"
      write: "^(invoices|amq\\.default)$"
  deletionPolicy: Delete
