# Alerts on an outbox, for Prometheus. The page `outbox/docs/operate/observability.md` says where the gauges come from.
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
          next: "Run `outbox stats`: it says whether the topic is paused, unrouted or held up. Otherwise its handler is too slow."

      # A message that is tried right now is not among the failing ones, hence the look back.
      - alert: OutboxHandlerFails
        expr: max by (job, topic) (max_over_time(outbox_oldest_failing_seconds[5m])) > 120
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} have been failing for more than two minutes"
          next: "Run `outbox stats`: it shows the last error. Messages are dead once their attempts are used up."

      - alert: OutboxDeadLetters
        expr: max by (job, topic) (outbox_messages{state="dead"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} were given up"
          next: "Run `outbox dead reasons`. Once the cause is fixed, `outbox dead redrive` lets them go."

      # A deploy may leave a topic without a relay for a moment.
      - alert: OutboxUnrouted
        expr: max by (job, topic, version) (outbox_unrouted) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }}, version {{ $labels.version }}, wait, and no relay serves them"
          next: "Run `outbox stats`: it lists the relays and their topics. Start one that handles or forwards this version."

      - alert: OutboxNoRelay
        expr: max by (job) (outbox_relays) == 0 or absent(outbox_relays)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No relay is alive: no message is delivered"
          next: "Run `outbox stats`. If it lists no relay, look at the relay's process and its log; no message is lost meanwhile."
