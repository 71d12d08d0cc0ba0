version: v2
plugins:
  - local: [go, run, ../internal/openapi]
    out: .
    strategy: all
