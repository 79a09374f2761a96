# promtool test rules alerts.test.yml
rule_files:
  - alerts.yml

tests:
  - name: a finding that two nodes report raises one alert until it is resolved
    interval: 1m
    input_series:
      - series: holdfast_finding{job="holdfast",instance="n1",id="no-quorum",severity="critical"}
        values: "1+0x3 stale"
      - series: holdfast_finding{job="holdfast",instance="n2",id="no-quorum",severity="critical"}
        values: "1+0x3 stale"
    alert_rule_test:
      - { alertname: HoldfastCriticalFinding, eval_time: 0m, exp_alerts: [] }
      - alertname: HoldfastCriticalFinding
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: holdfast, id: no-quorum, severity: critical }
            exp_annotations:
              summary: "holdfast: no-quorum"
              description: "`kvctl status` describes the finding and the command that solves it."
      - { alertname: HoldfastCriticalFinding, eval_time: 5m, exp_alerts: [] }

  - name: a warning raises an alert after five minutes, and a notice never
    interval: 1m
    input_series:
      - series: holdfast_finding{job="holdfast",instance="n1",id="node-down",severity="warning",subject="n2"}
        values: "1+0x10"
      - series: holdfast_finding{job="holdfast",instance="n3",id="node-down",severity="warning",subject="n2"}
        values: "1+0x10"
      - series: holdfast_finding{job="holdfast",instance="n1",id="override-active",severity="notice"}
        values: "1+0x10"
    alert_rule_test:
      - { alertname: HoldfastWarningFinding, eval_time: 4m, exp_alerts: [] }
      - alertname: HoldfastWarningFinding
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: holdfast, id: node-down, subject: n2, severity: warning }
            exp_annotations:
              summary: "holdfast: node-down (n2)"
              description: "`kvctl status` describes the finding and the command that solves it."
      - { alertname: HoldfastCriticalFinding, eval_time: 6m, exp_alerts: [] }

  - name: an unreachable cluster raises one alert instead of one for each node
    interval: 1m
    input_series:
      - series: up{job="holdfast-a",instance="a1"}
        values: "0+0x10"
      - series: up{job="holdfast-a",instance="a2"}
        values: "0+0x10"
      - series: up{job="holdfast-b",instance="b1"}
        values: "1+0x10"
      - series: up{job="holdfast-b",instance="b2"}
        values: "0+0x10"
    alert_rule_test:
      - alertname: HoldfastClusterUnreachable
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: holdfast-a, severity: critical }
            exp_annotations:
              summary: "holdfast-a: no node responds"
              description: "Check `systemctl status holdfast` on the nodes, and the network."
      - { alertname: HoldfastNodeUnreachable, eval_time: 4m, exp_alerts: [] }
      - alertname: HoldfastNodeUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: holdfast-b, instance: b2, severity: warning }
            exp_annotations:
              summary: "holdfast-b: b2 does not respond"
              description: "Check `systemctl status holdfast` and `http` in node.toml on that node."
      - { alertname: HoldfastNotMonitored, eval_time: 6m, exp_alerts: [] }

  - name: other jobs do not count as nodes or agents
    interval: 1m
    input_series:
      - series: up{job="web",instance="w1"}
        values: "0+0x10"
    alert_rule_test:
      - alertname: HoldfastNotMonitored
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Prometheus scrapes no Holdfast node"
              description: "Add a job whose name starts with `holdfast`."
      - { alertname: HoldfastClusterUnreachable, eval_time: 6m, exp_alerts: [] }
      - { alertname: HoldfastAgentUnreachable, eval_time: 6m, exp_alerts: [] }

  - name: an unreachable agent raises an alert
    interval: 1m
    input_series:
      - series: up{job="kvagent",instance="w1"}
        values: "0+0x10"
      - series: up{job="kvagent",instance="w2"}
        values: "1+0x10"
    alert_rule_test:
      - { alertname: HoldfastAgentUnreachable, eval_time: 4m, exp_alerts: [] }
      - alertname: HoldfastAgentUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: kvagent, instance: w1, severity: warning }
            exp_annotations:
              summary: "The agent w1 does not respond"
              description: "Check `systemctl status kvagent` on that machine."

  - name: a set is outdated while it is offline or has a problem
    interval: 1m
    input_series:
      - series: holdfast_agent_set_is_offline{instance="w1",set="web"}
        values: "1+0x5 0+0x15"
      - series: holdfast_agent_set_has_problem{instance="w1",set="web"}
        values: "0+0x4 1+0x7 0+0x8"
    alert_rule_test:
      - { alertname: HoldfastAgentSetOutdated, eval_time: 9m, exp_alerts: [] }
      - alertname: HoldfastAgentSetOutdated
        eval_time: 11m
        exp_alerts:
          - exp_labels: { instance: w1, set: web, severity: warning }
            exp_annotations:
              summary: "The set web on w1 is not up to date"
              description: "See /readyz and the log of that agent."
      - { alertname: HoldfastAgentSetOutdated, eval_time: 15m, exp_alerts: [] }
