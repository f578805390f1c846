# refused: additional properties 'message-ttl' not allowed
cluster:
  virtualHosts: [{name: shop, policies: [{name: ttl, pattern: .*, message-ttl: 1000}]}]
