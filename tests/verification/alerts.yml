# Does each alert fire, and stay silent when it should? `promtool test rules tests/verification/alerts.yml`
rule_files: [../../idem-cli/src/alerts.yml]
evaluation_interval: 1m
tests:
  - name: the person on call gets no page for a doubt that the worker settles in time, and gets one for a doubt that stays
    interval: 1m
    # Two processes export the same gauge.
    input_series:
      - { series: 'idem_in_doubt{job="shop", instance="a"}', values: "0 2 2 0 0 0 0 0 0 0 1x20" }
      - { series: 'idem_in_doubt{job="shop", instance="b"}', values: "0 2 2 0 0 0 0 0 0 0 1x20" }
    alert_rule_test:
      - { alertname: IdemInDoubt, eval_time: 9m }
      - alertname: IdemInDoubt
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: page, job: shop }
            exp_annotations:
              summary: "shop: 1 operations are in doubt, and their retries get 409"
              runbook_url: docs/guides/alerts.md#idemindoubt
  - name: doubts that follow each other, and that the worker settles in time, page nobody
    interval: 1m
    input_series:
      - { series: 'idem_in_doubt{job="shop"}', values: "2x30" }
      - { series: 'idem_in_doubt_overdue{job="shop"}', values: "0x20 1x10" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IdemInDoubt"})', eval_time: 19m }
      - { expr: 'count(ALERTS{alertname="IdemInDoubt", alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
  - name: the first corrupt record fires, although its counter was not there before
    interval: 1m
    input_series:
      - { series: 'idem_corrupt_total{job="shop", operation="claim"}', values: "_x20 1x40" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IdemCorrupt"})', eval_time: 19m }
      - { expr: 'count(ALERTS{alertname="IdemCorrupt", alertstate="firing"})', eval_time: 22m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IdemCorrupt"})', eval_time: 45m }
  - name: a store that fails for one claim in ten
    interval: 1m
    input_series:
      - { series: 'idem_claims_total{job="shop", outcome="new"}', values: "0+90x30" }
      - { series: 'idem_claims_total{job="shop", outcome="unavailable"}', values: "0+10x30" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IdemStoreDown", alertstate="firing"})', eval_time: 20m, exp_samples: [{ value: 1 }] }
  - name: a broker that is away, dead letters, abandoned operations and a worker that has died
    interval: 1m
    input_series:
      - { series: 'idem_outbox_oldest_seconds{job="shop"}', values: "0+60x100" }
      - { series: 'idem_outbox_dead{job="shop"}', values: "3x100" }
      - { series: 'idem_stuck{job="shop"}', values: "2x100" }
      - { series: 'idem_in_doubt{job="shop"}', values: "0x100" }
      - { series: 'idem_blocked{job="shop"}', values: "0x100" }
      - { series: 'idem_unseen_total{job="shop"}', values: "0x50 1x50" }
      - { series: 'idem_worker_passes_total{job="shop"}', values: "0+6x50 300x50" }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="IdemOutboxLate"}', value: 1 }
          - { labels: '{alertname="IdemDeadLetters"}', value: 1 }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 75m
        exp_samples:
          - { labels: '{alertname="IdemOutboxLate"}', value: 1 }
          - { labels: '{alertname="IdemDeadLetters"}', value: 1 }
          - { labels: '{alertname="IdemAbandoned"}', value: 1 }
          - { labels: '{alertname="IdemSilent"}', value: 1 }
      - { expr: 'count(ALERTS{alertname="IdemRecordLost", alertstate="firing"})', eval_time: 55m, exp_samples: [{ value: 1 }] }
  - name: blocked and stopped operations do not count as abandoned
    interval: 1m
    input_series:
      - { series: 'idem_stuck{job="shop"}', values: "3x100" }
      - { series: 'idem_in_doubt{job="shop"}', values: "1x100" }
      - { series: 'idem_blocked{job="shop"}', values: "2x100" }
    alert_rule_test:
      - { alertname: IdemAbandoned, eval_time: 75m }
  - name: a service that has never had a worker, beside another one that has
    interval: 1m
    input_series:
      - { series: 'idem_claims_total{job="shop", outcome="new"}', values: "0+90x30" }
      - { series: 'idem_claims_total{job="bank", outcome="new"}', values: "0+90x30" }
      - { series: 'idem_worker_passes_total{job="bank"}', values: "0+6x30" }
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="IdemSilent", alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{ labels: '{job="shop"}', value: 1 }]
  - name: a blocked operation pages although its retries hide it now and then, and a short block does not
    interval: 1m
    input_series:
      - { series: 'idem_blocked{job="shop", instance="a"}', values: "0 1 0x7 1 1 0 1 1 0 1 1 0x10" }
      - { series: 'idem_blocked{job="shop", instance="b"}', values: "0 1 0x7 1 1 0 1 1 0 1 1 0x10" }
    alert_rule_test:
      - { alertname: IdemBlocked, eval_time: 6m }
      - alertname: IdemBlocked
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: page, job: shop }
            exp_annotations:
              summary: "shop: 1 operations are blocked or stopped"
              runbook_url: docs/guides/alerts.md#idemblocked
      - { alertname: IdemBlocked, eval_time: 25m }
  - name: missed scrapes do not page again for an old count, and a new count after a restart does
    interval: 1m
    input_series:
      - { series: 'idem_corrupt_total{job="shop", instance="a"}', values: "1x59 stale _x2 1x36 stale _x2 1x30" }
      - { series: 'idem_unseen_total{job="shop", instance="a"}', values: "1x59 stale _x2 1x36 stale _x2 1x30" }
      - { series: 'up{job="shop", instance="a"}', values: "1x59 0x2 1x70" }
      # Metrics that are pushed have no `up`.
      - { series: 'idem_corrupt_total{job="bank"}', values: "1x59 stale 1x80" }
    promql_expr_test:
      - { expr: 'count(count_over_time(ALERTS[70m]))', eval_time: 99m }
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 116m, exp_samples: [{ value: 2 }] }
  - name: the worker's panel keeps look-ups and finishes apart after Prometheus has renamed their label
    interval: 1m
    input_series:
      - { series: 'idem_worker_total{job="shop", exported_job="look_up", outcome="settled"}', values: "0+60x10" }
      - { series: 'idem_worker_total{job="shop", exported_job="finish", outcome="settled"}', values: "0+120x10" }
    promql_expr_test:
      - expr: sum by (job, exported_job, outcome) (rate(idem_worker_total[5m]))
        eval_time: 10m
        exp_samples:
          - { labels: '{job="shop", exported_job="look_up", outcome="settled"}', value: 1 }
          - { labels: '{job="shop", exported_job="finish", outcome="settled"}', value: 2 }
