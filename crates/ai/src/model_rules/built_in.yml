# What each model takes. docs/reference/model-rules.md describes the format.
#
# All rules that match a model apply, and a later one replaces the facts that it states. So each family begins with its
# oldest models, and a model that is newer than this file gets the facts of the latest version here.
#
# Checked against the Python packages anthropic 2.25, cohere 7.4, litellm 1.115 and openai 3.77.

rules:
  # OpenAI's models, at any provider

  - providers: [azure]
    vendor: openai
  - providers: [azure]
    models: ["*deepseek*"]
    vendor: other
  - providers: [openai]
    models: ["gpt-*", o1, "o1-*", o3, "o3-*", o4, "o4-*"]
    vendor: openai
  - providers: [openai]
    models: ["gpt-oss*"]
    vendor: other
  - providers: [openai]
    models: ["gpt-*"]
    from_version: "5"
    max_tokens_field: max_completion_tokens
  - providers: [openai]
    models: [o1, "o1-*", o3, "o3-*", o4, "o4-*"]
    max_tokens_field: max_completion_tokens

  - models: ["gpt-3*", "gpt-4*", "chatgpt*"]
    efforts: []
  - models: [o1, "o1-*", o3, "o3-*", o4, "o4-*"]
    efforts: [low, medium, high]
    reasons_by_default: true
    fields: {temperature: drop, top_p: drop, frequency_penalty: drop, presence_penalty: drop}
    stop_sequences_max: 0
  - models: [o1, "o1-*", "o3-mini*"]
    stop_sequences_max: 4
  - models: ["gpt-*"]
    from_version: "5"
    efforts: [minimal, low, medium, high]
    reasons_by_default: true
    fields:
      temperature: drop_while_reasoning
      top_p: drop_while_reasoning
      frequency_penalty: drop
      presence_penalty: drop
    stop_sequences_max: 0
  - models: ["gpt-5-chat*"]
    fields: {temperature: keep, top_p: keep, frequency_penalty: keep, presence_penalty: keep}
    stop_sequences_max: 4
  - models: ["gpt-*"]
    from_version: "5.1"
    efforts: [none, low, medium, high]
  - models: ["gpt-*"]
    from_version: "5.2"
    efforts: [none, low, medium, high, xhigh]
  - models: [gpt-5.1, "gpt-5.1-20*", gpt-5.2, "gpt-5.2-20*", gpt-5.4, "gpt-5.4-20*", "gpt-5.4-mini*", "gpt-5.4-nano*"]
    reasons_by_default: false
  - models: ["gpt-5-pro*"]
    efforts: [high]
  - models: ["gpt-5.*-pro*"]
    efforts: [medium, high, xhigh]
  # These models take the effort `max` only in the API for responses.
  - models: ["gpt-*"]
    from_version: "6"
    efforts: [low, medium, high, xhigh]
  - models: ["gpt-6-sol*", "gpt-6-luna*", "gpt-6.1-terra*"]
    efforts: [none, low, medium, high, xhigh]
  # Only the API for responses has function tools together with reasoning.
  - providers: [openai, azure]
    models: ["gpt-5.*"]
    from_version: "5.4"
    effort_with_tools: none_or_absent
  - providers: [openai, azure]
    models: ["gpt-*"]
    from_version: "5.6"
    effort_with_tools: none
  - providers: [llama2, mistral]
    models: ["*gpt-oss*"]
    thinking: [adaptive]

  # Bedrock. A name without a vendor, such as that of an application profile, counts as Claude.

  - providers: [anthropic, bedrock]
    vendor: anthropic
    max: {temperature: 1, top_p: 1}
  - providers: [bedrock]
    models: ["*.*"]
    vendor: other
    strict_tools: false
    cache_points: false
    tool_result_status: false
  - providers: [bedrock]
    models: ["*openai.*"]
    vendor: openai
  - providers: [bedrock]
    models: ["*amazon.*"]
    cache_points: true
  - providers: [bedrock]
    models: ["*amazon.nova*"]
    tool_result_status: true
  - providers: [bedrock]
    models: ["*amazon.ergo*"]
    fields: {temperature: drop, top_p: drop}
    stop_sequences_max: 0
  - providers: [bedrock]
    models: ["*claude*", "*anthropic.*"]
    vendor: anthropic
    strict_tools: true
    cache_points: true
    tool_result_status: true

  # Claude

  - providers: [anthropic, bedrock]
    models: ["*claude-*"]
    from_version: "1"
    efforts: [none]
    thinking: []
    strict_tools: false
  - providers: [anthropic, bedrock]
    models: ["*claude-*"]
    from_version: "3.7"
    thinking: [budget]
  - providers: [anthropic, bedrock]
    models: ["*claude-*"]
    from_version: "4.1"
    temperature_with_top_p: false
    strict_tools: true
  - providers: [anthropic, bedrock]
    models: ["*claude-opus-*"]
    from_version: "4.5"
    efforts: [none, low, medium, high]
  - providers: [anthropic, bedrock]
    models: ["*claude-*"]
    from_version: "4.6"
    efforts: [none, low, medium, high, max]
    thinking: [budget, adaptive]
  - providers: [anthropic, bedrock]
    models: ["*claude-*"]
    from_version: "4.7"
    efforts: [none, low, medium, high, xhigh, max]
    thinking: [adaptive]
    fields: {temperature: drop, top_p: drop, top_k: drop}
  - providers: [bedrock]
    models: ["*claude-opus-*", "*claude-sonnet-*", "*claude-haiku-*"]
    from_version: "4.7"
    strict_tools: false
  - providers: [anthropic, bedrock]
    models: ["*claude-*"]
    from_version: "5"
    reasons_by_default: true
  - providers: [anthropic, bedrock]
    models: ["*claude-opus-*", "*claude-sonnet-*"]
    from_version: "5.5"
    efforts: [low, medium, high, xhigh, max]
    forced_tools: false
  - providers: [anthropic, bedrock]
    models: ["*claude-fable-*", "*claude-mythos-*"]
    efforts: [low, medium, high, xhigh, max]
    thinking: [adaptive]
    reasons_by_default: true
    fields: {temperature: drop, top_p: drop, top_k: drop}
  - providers: [anthropic, bedrock]
    models: ["*claude-fable-*", "*claude-mythos-*"]
    from_version: "5.1"
    forced_tools: false

  # Gemini

  - providers: [gemini]
    models: ["*gemini-1*", "*gemini-2.0*", "*gemma*"]
    thinking: []
    strict_tools: false
  - providers: [gemini]
    models: ["*gemini-*"]
    from_version: "3"
    efforts: [none, low, medium, high]
    thinking: [budget, adaptive]
    vertex_call_ids: true
  - providers: [gemini]
    models: ["*-pro*"]
    efforts: [low, medium, high]
  - providers: [gemini]
    models: ["*gemini-3-pro*"]
    efforts: [low, high]
  - providers: [gemini]
    models: ["*gemini-3.5-flash-lite*"]
    fields: {temperature: drop, top_p: drop, top_k: drop}
  - providers: [gemini]
    models: ["*gemini-*"]
    from_version: "3.6"
    fields: {temperature: drop, top_p: drop, top_k: drop}
  - providers: [gemini]
    models: ["*gemini-*"]
    from_version: "3.7"
    efforts: [low, medium, high]
  - providers: [gemini]
    models: ["*gemini-4-hydrogen*", "*gemini-4-neon*"]
    efforts: [low, medium, high, xhigh]

  # Cohere

  - providers: [cohere]
    min: {top_p: 0.01, top_k: 0, frequency_penalty: 0, presence_penalty: 0}
    max: {top_p: 0.99, top_k: 500, frequency_penalty: 1, presence_penalty: 1}
  - providers: [cohere]
    models: [command-r, "command-r-*", "command-r7b*", "command-a-03-*", "command-a-translate*", "command-a-vision*"]
    thinking: []
  - providers: [cohere]
    models: ["*reasoning*"]
    reasons_by_default: true
