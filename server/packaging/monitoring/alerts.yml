# Alert rules for Prometheus. prometheus.yml shows the jobs that they expect.
groups:
  # Every node reports the findings of the whole cluster, so `max by` yields one alert for each. Notices raise none.
  - name: holdfast-findings
    rules:
      - alert: HoldfastCriticalFinding
        expr: max by (job, id, subject) (holdfast_finding{severity="critical"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.id }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          description: "`kvctl status` describes the finding and the command that solves it."
      - alert: HoldfastWarningFinding
        expr: max by (job, id, subject) (holdfast_finding{severity="warning"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.id }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          description: "`kvctl status` describes the finding and the command that solves it."

  # Problems that the cluster cannot report.
  - name: holdfast-scrapes
    rules:
      - alert: HoldfastClusterUnreachable
        expr: max by (job) (up{job=~"holdfast.*"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }}: no node responds"
          description: "Check `systemctl status holdfast` on the nodes, and the network."
      - alert: HoldfastNodeUnreachable
        expr: up{job=~"holdfast.*"} == 0 and on (job) up{job=~"holdfast.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} does not respond"
          description: "Check `systemctl status holdfast` and `http` in node.toml on that node."
      - alert: HoldfastNotMonitored
        expr: absent(up{job=~"holdfast.*"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus scrapes no Holdfast node"
          description: "Add a job whose name starts with `holdfast`."

  # These also work for an agent that cannot reach the cluster.
  - name: holdfast-agents
    rules:
      - alert: HoldfastAgentUnreachable
        expr: up{job=~"kvagent.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} does not respond"
          description: "Check `systemctl status kvagent` on that machine."
      - alert: HoldfastAgentSetOutdated
        expr: holdfast_agent_set_has_problem == 1 or holdfast_agent_set_is_offline == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The set {{ $labels.set }} on {{ $labels.instance }} is not up to date"
          description: "See /readyz and the log of that agent."
