# What is worth to be woken for, or to be looked at by daylight. Each alert leads to what to do: RUNBOOK is replaced by where
# docs/troubleshooting.md is. `cargo xtask check` holds that expressions are right, and that metrics and headings are there.
groups:
  - name: ferrymq.brokers
    rules:
      - alert: FerryMQShardsUnavailable
        expr: max by (namespace, messagequeue) (ferrymq_shards_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Queues of {{ $labels.namespace }}/{{ $labels.messagequeue }} take nothing"
          description: "{{ $value }} shards have no leader within reach, or no majority: their queues wait. Nothing is lost."
          runbook_url: RUNBOOK#shardswithoutleader
      - alert: FerryMQPublishersBlocked
        expr: max by (namespace, messagequeue) (ferrymq_publishers_blocked) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Publishers of {{ $labels.namespace }}/{{ $labels.messagequeue }} are held back"
          description: "A broker is short of memory or disk (ferrymq_short says which), so that publishers of the cluster wait. Consumers go on."
          runbook_url: RUNBOOK#publishers-are-held-back
      - alert: FerryMQBrokersMissing
        expr: ferrymq_cluster_brokers_ready < ferrymq_cluster_brokers
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Brokers of {{ $labels.namespace }}/{{ $labels.messagequeue }} do not serve"
          description: "Only {{ $value }} brokers serve, for ten minutes. One more that is lost may stop queues."
          runbook_url: RUNBOOK#replicasbehind
      - alert: FerryMQMirrorsOutOfSync
        expr: sum by (namespace, messagequeue) (ferrymq_shards_mirrors_out_of_sync) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Mirrors of {{ $labels.namespace }}/{{ $labels.messagequeue }} are behind"
          description: "{{ $value }} mirrors of shards miss, or do not catch up."
          runbook_url: RUNBOOK#replicasbehind
      - alert: FerryMQDiskFills
        expr: |-
          predict_linear(ferrymq_disk_used_bytes[6h], 24 * 3600) > ferrymq_disk_capacity_bytes
            and ferrymq_disk_used_bytes / ferrymq_disk_capacity_bytes > 0.5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.namespace }}/{{ $labels.pod }} is full within a day"
          description: "As it fills now. Publishers are held back when it is full."
          runbook_url: RUNBOOK#volumefills
      - alert: FerryMQScrubbingFoundFault
        expr: ferrymq_scrub_found == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Data of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $labels.fault }}"
          description: "Scrubbing has found that, and the broker has not put it right by itself. It serves on, and ends when that place is read. Its log says where it is."
          runbook_url: RUNBOOK#scrubbing-has-found-a-fault
      # Looks back, and does not wait: a broker is often filled anew within minutes, before any other alert fires.
      - alert: FerryMQDataSetAside
        expr: max_over_time(ferrymq_data_damaged[1h]) == 1
        labels: {severity: warning}
        annotations:
          summary: "Data of {{ $labels.namespace }}/{{ $labels.pod }} was set aside"
          description: "The broker has found damage within the last hour, or is still being filled anew after that. Its disk may be failing, and what was set aside takes room."
          runbook_url: RUNBOOK#data-was-set-aside
      - alert: FerryMQBacklogGrows
        expr: |-
          sum by (namespace, messagequeue) (ferrymq_messages_ready)
              > 2 * sum by (namespace, messagequeue) (ferrymq_messages_ready offset 1h)
            and sum by (namespace, messagequeue) (ferrymq_messages_ready) > 100000
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.namespace }}/{{ $labels.messagequeue }} do not keep up"
          description: "{{ $value }} messages wait, more than twice as many as an hour ago, for an hour."
          runbook_url: RUNBOOK#a-backlog-that-grows
      - alert: FerryMQUnconsumed
        expr: sum by (namespace, messagequeue) (ferrymq_queues_unconsumed) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queues of {{ $labels.namespace }}/{{ $labels.messagequeue }} have messages and no consumer"
          description: "{{ $value }} queues hold messages that nobody consumes."
          runbook_url: RUNBOOK#queues-without-consumers
      - alert: FerryMQConsumersStuck
        expr: sum by (namespace, messagequeue) (ferrymq_queues_stuck) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.namespace }}/{{ $labels.messagequeue }} are stuck"
          description: "The consumers of {{ $value }} queues hold all that their prefetch allows, and settle nothing."
          runbook_url: RUNBOOK#consumers-that-are-stuck
      - alert: FerryMQDeadLetters
        expr: sum by (namespace, messagequeue) (increase(ferrymq_messages_died_total{reason=~"rejected|delivery_limit"}[10m])) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.namespace }}/{{ $labels.messagequeue }} have given up on messages"
          description: "Messages were rejected or reached their delivery limit. They were dead-lettered, or dropped if their queue has no dead-letter exchange."
          runbook_url: RUNBOOK#dead-letters
      - alert: FerryMQLoginsRefused
        expr: sum by (namespace, messagequeue) (rate(ferrymq_logins_refused_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.messagequeue }} refuses many logins"
          description: "More than one login a second is refused. A client has an old password, or somebody is guessing."
          runbook_url: RUNBOOK#many-logins-are-refused
      - alert: FerryMQCertificateEnds
        expr: min by (namespace, messagequeue, purpose) (ferrymq_certificate_expiry_seconds) - time() < 604800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.namespace }}/{{ $labels.messagequeue }} expires within a week"
          description: "The certificate for the {{ $labels.purpose }} has {{ $value | humanizeDuration }} left."
          runbook_url: RUNBOOK#a-certificate-that-expires-soon
  - name: ferrymq.operator
    rules:
      - alert: FerryMQClusterStalled
        expr: ferrymq_cluster_condition{type="Stalled", status="True"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.messagequeue }} waits for a person"
          description: "The operator cannot get to what the spec asks for. The condition Stalled says why, and what to change."
          runbook_url: RUNBOOK#reasons
      # Ready does not tell of this, nor does Stalled where cert-manager is to renew, or the cluster is paused.
      - alert: FerryMQCertificatesNotValid
        expr: ferrymq_cluster_condition{type="CertificatesValid", status="False"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.namespace }}/{{ $labels.messagequeue }} is not good, or is not renewed"
          description: "Clients with TLS cannot connect, or soon will not, though the cluster may be Ready. The condition CertificatesValid says why."
          runbook_url: RUNBOOK#certificates
      - alert: FerryMQNotArchived
        expr: ferrymq_cluster_condition{type="ContinuousArchiving", status="False"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.messagequeue }} is not archived"
          description: "What is confirmed now could not be restored. The condition ContinuousArchiving says why. It waits on the volumes, up to a quarter of them."
          runbook_url: RUNBOOK#backups
      - alert: FerryMQBackupFails
        expr: ferrymq_cluster_condition{type="BackupHealthy", status="False"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.messagequeue }} has no backup as young as it should be"
          description: "The last backup failed, or is overdue. The condition BackupHealthy says which, and why."
          runbook_url: RUNBOOK#backups
      - alert: FerryMQBackupNotRestorable
        expr: ferrymq_cluster_condition{type="RestoreVerified", status="False"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.namespace }}/{{ $labels.messagequeue }} could not be restored"
          description: "It was tried, and failed, or was to be tried and was not. The condition RestoreVerified says which, and why."
          runbook_url: RUNBOOK#notrestorable
      - alert: FerryMQOperatorGone
        expr: absent(ferrymq_operator_leader == 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No operator of FerryMQ acts"
          description: "Clusters serve on, and nothing is healed, scaled or updated."
          runbook_url: RUNBOOK#nobody-looks-after-it
      - alert: FerryMQOperatorFails
        expr: |-
          sum by (kind) (rate(ferrymq_operator_reconciles_total{result="error"}[15m]))
            > sum by (kind) (rate(ferrymq_operator_reconciles_total{result="done"}[15m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Most reconciles of a {{ $labels.kind }} fail"
          description: "The operator's log says what the API server or the brokers refuse."
          runbook_url: RUNBOOK#reconciles-that-fail
