include:
  - included/compose.yaml

services:
  app:
    extends:
      file: base/services.yaml
      service: base
    env_file:
      - first.env
      - path: second.env
      - path: missing.env
        required: false
      - path: raw.env
        format: raw
    environment:
      REPLACED: by the file
      OVERRIDDEN: by compose.yaml
      BEFORE_ENV_FILE: environment
      PASSED_THROUGH:
      NEVER_SET:
      EMPTY: ""
      NUMBER: 42
      TRUTH: true
      PORT: 4000
      dotted.name: dots
      LINES: "one\ntwo\n"
      UNICODE: grüße ✓
      SHELL_BEFORE_DOT_ENV: ${IN_BOTH}
      OF_DOT_ENV: $IN_DOT_ENV and ${EXPANDED_IN_DOT_ENV}
      DEFAULTS: ${UNSET:-a} ${BLANK:-b} ${UNSET-c} [${BLANK-d}]
      ALTERNATIVES: "[${UNSET:+a}] [${BLANK:+b}] [${BLANK+c}] [${IN_BOTH:+d}]"
      NESTED: ${UNSET:-${ALSO_UNSET:-${IN_BOTH}}}
      REQUIRED: ${IN_BOTH:?must be set}
      DOLLARS: $$HOME $${HOME} 5$$
      MISSING: "[${UNSET}]"
      PROJECT: ${COMPOSE_PROJECT_NAME}
    command: sleep 1000000
  chosen:
    image: ${REGISTRY}/plain
    stop_grace_period: 1s
    profiles: [other, wanted]
    environment:
      - LISTED=with=equals
      - PASSED_THROUGH
      - REPLACED
  unchosen:
    image: ${REGISTRY}/plain
    profiles: [other]
