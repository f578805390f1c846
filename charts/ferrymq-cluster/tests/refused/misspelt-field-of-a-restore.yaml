# refused: additional properties 'prefixes' not allowed
cluster:
  restoreFrom: {destination: {s3: {bucket: shop-backups, prefixes: old}}}
