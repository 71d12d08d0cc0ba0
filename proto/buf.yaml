version: v2
modules:
  - path: .
lint:
  use:
    - STANDARD
    - COMMENT_SERVICE
    - COMMENT_ENUM
  except:
    # Names and shared messages come from the GreptimeDB protocol.
    - SERVICE_SUFFIX
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
    - RPC_REQUEST_RESPONSE_UNIQUE
breaking:
  use:
    - WIRE_JSON
