services:
  included:
    image: ${REGISTRY}/plain
    stop_grace_period: 1s
    environment:
      OWN_DOT_ENV: ${ONLY_INCLUDED}
      OUTER_DOT_ENV: ${IN_DOT_ENV}
