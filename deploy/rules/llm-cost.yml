# Alerts on the cost of language models. Enter your own budget, and load the file:
#
#   tributary ctl rule apply llm-cost.yml
#
# The cost comes from the tenant's price list. docs/guides/language-models.md explains the prices and the metrics.
groups:
  - name: llm-cost
    interval: 1m
    rules:
      # A recorded value keeps the price that it was computed with. The alerts below read the counter, so that a
      # corrected price also applies to the past.
      - record: llm:cost:dollars_per_hour
        expr: 3600 * sum by (service_name, gen_ai_request_model) (rate(llm_traces_span_metrics_model_cost_dollars_total[5m]))

      - alert: ModelHasNoPrice
        expr: sum by (gen_ai_request_model) (increase(llm_traces_span_metrics_model_unpriced_tokens_total[1h])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Tokens of {{ $labels.gen_ai_request_model }} have no price, so the cost and the budget do not include them.
          description: Run `tributary ctl price import`, or add the model to `metrics.prices` in the tenant's file.

  # These rules read up to 30 days of data, so they run less often.
  - name: llm-budget
    interval: 5m
    rules:
      # The budget for 30 days.
      - record: llm:budget:dollars
        expr: 1000

      - alert: ModelBudgetExceeded
        expr: sum(increase(llm_traces_span_metrics_model_cost_dollars_total[30d])) > on () llm:budget:dollars
        labels: {severity: critical}
        annotations:
          summary: Language models have cost {{ $value | printf "%.0f" }} dollars in the last 30 days, which exceeds the budget.

      # With less than 7 days of data, this forecast is too low.
      - alert: ModelBudgetAtRisk
        expr: 30 / 7 * sum(increase(llm_traces_span_metrics_model_cost_dollars_total[7d])) > on () llm:budget:dollars
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: At the rate of the last 7 days, language models will cost {{ $value | printf "%.0f" }} dollars in 30 days, which exceeds the budget.
