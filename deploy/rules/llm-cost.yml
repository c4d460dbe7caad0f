# Turns the tokens of calls to language models into cost. Enter your own models and prices, and load the file:
#
#   tributary ctl rule apply llm-cost.yml
#
# docs/guides/language-models.md explains the metrics.
groups:
  - name: llm-cost
    interval: 1m
    rules:
      # The price of a million tokens. These are the models of the demo.
      - {record: "llm:price:dollars", expr: 0.20, labels: {gen_ai_request_model: small-model, token_type: input}}
      - {record: "llm:price:dollars", expr: 0.02, labels: {gen_ai_request_model: small-model, token_type: cached}}
      - {record: "llm:price:dollars", expr: 0.80, labels: {gen_ai_request_model: small-model, token_type: output}}
      - {record: "llm:price:dollars", expr: 3.00, labels: {gen_ai_request_model: large-model, token_type: input}}
      - {record: "llm:price:dollars", expr: 0.30, labels: {gen_ai_request_model: large-model, token_type: cached}}
      - {record: "llm:price:dollars", expr: 15.0, labels: {gen_ai_request_model: large-model, token_type: output}}

      - record: llm:tokens:rate5m
        labels: {token_type: cached}
        expr: sum by (service_name, gen_ai_request_model) (rate(llm_traces_span_metrics_cached_tokens_total[5m]))
      # The input includes the cached tokens, which have their own price.
      - record: llm:tokens:rate5m
        labels: {token_type: input}
        expr: |
          sum by (service_name, gen_ai_request_model) (
            rate(llm_traces_span_metrics_input_tokens_total[5m])
            or label_replace(-rate(llm_traces_span_metrics_cached_tokens_total[5m]), "part", "cached", "", "")
          )
      # The output includes the reasoning tokens, which have the same price.
      - record: llm:tokens:rate5m
        labels: {token_type: output}
        expr: sum by (service_name, gen_ai_request_model) (rate(llm_traces_span_metrics_output_tokens_total[5m]))

      - record: llm:cost:dollars_per_hour
        expr: |
          3600 / 1e6 * sum by (service_name, gen_ai_request_model) (
            llm:tokens:rate5m * on (gen_ai_request_model, token_type) group_left llm:price:dollars
          )

      - alert: ModelHasNoPrice
        expr: sum by (gen_ai_request_model) (llm:tokens:rate5m) > 0 unless on (gen_ai_request_model) llm:price:dollars
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cost of {{ $labels.gen_ai_request_model }} is not counted, because llm-cost.yml has no price for it.
