# Prometheus alert rules. `idem alerts` prints them. Each process exports the same gauges, so the rules take the maximum, not the sum.
# Each `runbook_url` is a path in the source of idem. Put the address of your copy in front of it.
groups:
  - name: idem
    rules:
      # A doubt is overdue after 2 minutes, by default. An older release lacks that gauge, and then each doubt counts.
      - alert: IdemInDoubt
        expr: max by (job) (idem_in_doubt) > 0 unless max by (job) (idem_in_doubt_overdue) == 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} operations are in doubt, and their retries get 409"
          runbook_url: docs/guides/alerts.md#idemindoubt
      # An operation is not counted while a retry runs, so short gaps must not restart the wait.
      # The gauge includes the stopped operations, which `idem_stopped` counts alone.
      - alert: IdemBlocked
        expr: max by (job) (max_over_time(idem_blocked[3m])) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} operations are blocked or stopped"
          runbook_url: docs/guides/alerts.md#idemblocked
      - alert: IdemStoreDown
        expr: sum by (job) (rate(idem_claims_total{outcome=~"unavailable|unknown"}[5m])) / sum by (job) (rate(idem_claims_total[5m])) > 0.05
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the claims get no answer from the store"
          runbook_url: docs/guides/alerts.md#idemstoredown
      # The first one makes the counter appear, so `increase` alone would miss it.
      # A counter that was absent only because a scrape failed is not new.
      - alert: IdemCorrupt
        expr: |
          sum by (job) (
            (idem_corrupt_total unless idem_corrupt_total offset 15m
              unless (last_over_time(idem_corrupt_total[1d] offset 15m) unless on (job, instance) up offset 15m == 1))
            or increase(idem_corrupt_total[15m])
          ) > 0
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: a record cannot be trusted, and its requests fail"
          runbook_url: docs/guides/alerts.md#idemcorrupt
      - alert: IdemRecordLost
        expr: |
          sum by (job) (
            (idem_unseen_total unless idem_unseen_total offset 15m
              unless (last_over_time(idem_unseen_total[1d] offset 15m) unless on (job, instance) up offset 15m == 1))
            or increase(idem_unseen_total[15m])
          ) > 0
        for: 0m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: a client retries an operation of which the store has no record"
          runbook_url: docs/guides/alerts.md#idemrecordlost
      - alert: IdemMiswired
        expr: |
          sum by (job) (
            (idem_miswired_total unless idem_miswired_total offset 15m
              unless (last_over_time(idem_miswired_total[1d] offset 15m) unless on (job, instance) up offset 15m == 1))
            or increase(idem_miswired_total[15m])
          ) > 0
        for: 0m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: the worker could not finish the requests of a route"
          runbook_url: docs/guides/alerts.md#idemmiswired
      - alert: IdemOutboxLate
        expr: max by (job) (idem_outbox_oldest_seconds) > 300
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: the oldest message waits for {{ $value | humanizeDuration }}"
          runbook_url: docs/guides/alerts.md#idemoutboxlate
      - alert: IdemDeadLetters
        expr: max by (job) (idem_outbox_dead) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} messages are dead letters"
          runbook_url: docs/guides/alerts.md#idemdeadletters
      - alert: IdemAbandoned
        expr: max by (job) (idem_stuck - idem_in_doubt - idem_blocked) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} operations are half done, and their clients do not come back"
          runbook_url: docs/guides/alerts.md#idemabandoned
      # Each `job` is evaluated separately. If web processes run `without_worker` under their own label, the alert
      # fires for them permanently. Give them the label of the workers, or exclude their label from the rule.
      - alert: IdemSilent
        expr: sum by (job) (increase(idem_worker_passes_total[10m])) == 0 or count by (job) (idem_claims_total unless on (job) idem_worker_passes_total)
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: no worker runs, so the other alerts see old values"
          runbook_url: docs/guides/alerts.md#idemsilent
