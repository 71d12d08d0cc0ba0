version: v2
plugins:
  - local: [go, run, ../internal/devtools/openapi]
    out: .
    strategy: all
