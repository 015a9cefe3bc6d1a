services:
  app:
    environment:
      - OVERRIDDEN=by the override
      - ADDED=by the override
    command: [sleep, "2000000"]
    tmpfs: [/of-override]
