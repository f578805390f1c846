# refused: additional properties 'matchLabel' not allowed
cluster:
  listeners:
    - {name: amqp, protocol: amqp, port: 5672, from: [{podSelector: {matchLabel: {app: shop}}}]}
