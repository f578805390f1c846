# refused: additional properties 'encryptionSecrets' not allowed
cluster:
  backup: {destination: {volumeClaim: {name: archive}}, encryptionSecrets: archive-key}
