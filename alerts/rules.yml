# Prometheus alerting rules for an outbox. See `outbox/docs/operate/observability.md` for how to export the gauges.
# Give each outbox a `job` of its own.
groups:
  - name: outbox
    rules:
      - alert: OutboxMessagesWait
        expr: max by (job, topic) (outbox_oldest_due_seconds) > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} have been due for more than a minute"
          next: "Run `outbox stats` to see whether the topic is paused, unrouted or has blocked keys. If not, its handler is too slow."

      # A message does not count as failing while a retry is running, so this rule looks back five minutes.
      - alert: OutboxHandlerFails
        expr: max by (job, topic) (max_over_time(outbox_oldest_failing_seconds[5m])) > 120
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} have been failing for more than two minutes"
          next: "Run `outbox stats` to see the last error. Messages are dead-lettered when they run out of attempts."

      # An outage counts no attempts, and a single message that waits for it is never due for long, so no other rule would fire.
      - alert: OutboxUnavailable
        expr: max by (job, topic) (outbox_outage_seconds) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The handler or destination of {{ $labels.topic }} has been unavailable for three minutes"
          next: "Run `outbox stats` to see the error. Delivery resumes by itself once you have fixed the cause. No messages are lost."

      # Postponements use no attempts, so they never end in a dead letter. The gauge omits a message while its handler runs.
      - alert: OutboxMessagesPostponed
        expr: max by (job, topic) (max_over_time(outbox_oldest_postponed_seconds[5m])) > 86400
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} are still postponed a day after their publication"
          next: "Run `outbox stats` to find one, and `outbox show` to see the handler's reason. No messages are lost."

      - alert: OutboxDeadLetters
        expr: max by (job, topic) (outbox_messages{state="dead"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} were dead-lettered"
          next: "Run `outbox dead reasons` to see why. After you fix the cause, retry the messages with `outbox dead redrive`."

      # A deploy may leave a topic without a relay for a moment.
      - alert: OutboxUnrouted
        expr: max by (job, topic, version) (outbox_unrouted) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }}, version {{ $labels.version }}, are pending, but no relay serves them"
          next: "Run `outbox stats` to list the relays and their topics. Start a relay that handles or forwards this version."

      # A source with one bad partition still reads the others now and then, so this rule looks back two minutes.
      - alert: OutboxSourceFails
        expr: max by (job, source) (max_over_time(outbox_source_failing[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The source {{ $labels.source }} makes no progress"
          next: "Run `outbox stats` to see the error. Records wait in the broker, but only until its retention deletes them."

      - alert: OutboxSourceGap
        expr: time() - max by (job, source) (outbox_source_last_gap_timestamp_seconds > 0) < 3600
        labels:
          severity: critical
        annotations:
          summary: "The broker of the source {{ $labels.source }} lost records before they were read"
          next: "Run `outbox stats` to see which records are missing. Have their producer send them again."

      # Refused requests never reach the database, so this rule needs the relays' own metrics. Anyone can send an unsigned request.
      - alert: OutboxWebhooksRefused
        expr: >-
          sum by (job, source) (increase(outbox_webhooks_total{outcome!~"accepted|unsigned"}[15m])) > 0
          unless sum by (job, source) (increase(outbox_webhooks_total{outcome="accepted"}[15m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The source {{ $labels.source }} refuses webhooks, and accepts none"
          next: "Search the relay's log for `a webhook was refused`. Fix the cause, and have the sender redeliver; GitHub never retries."

      # The gauge is 0 without a relay, NaN if its exporter cannot read the database, and missing if the exporter is gone.
      - alert: OutboxNoRelay
        expr: >-
          min by (job) (outbox_relays) == 0
          or (max by (job) (last_over_time(outbox_relays[1d])) unless max by (job) (outbox_relays) > 0)
          or absent_over_time(outbox_relays[1d])
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No relay is running, so no messages are being delivered"
          next: "Run `outbox stats`. If it lists no relay, check the relay's process and its log. If it does, check the exporter."

      # All other rules are blind while an exporter repeats old values.
      - alert: OutboxStatsStale
        expr: max by (job, instance) (changes(outbox_stats_timestamp_seconds[5m])) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The outbox's gauges are no longer updated, so delivery may have stopped unnoticed"
          next: "Check the job that exports the gauges, and whether it can log in to the database."
