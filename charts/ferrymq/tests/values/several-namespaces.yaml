# An operator that looks after some namespaces has rights in no other.
crds: {enabled: false}
watchNamespaces: [shop, "2024"]
