# golangci-lint v2. `make lint` runs it in each module. Paths are relative to this file.
version: "2"

run:
  timeout: 15m
  build-tags: [enginetest]
  relative-path-mode: cfg

formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/metasrv/metasrv]
  exclusions:
    generated: lax

linters:
  default: none
  enable:
    - bodyclose
    - errcheck
    - errorlint
    - forbidigo
    - funlen
    - gocritic
    - govet
    - ineffassign
    - lll
    - misspell
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - unconvert
    - unparam
    - unused

  settings:
    errcheck:
      # Nothing can be done about a terminal or a log that takes no more, and the close of what was only read
      # loses nothing. A file that was written is closed with its error looked at.
      exclude-functions:
        - (io.Closer).Close
        - (*database/sql.DB).Close
        - (*database/sql.Rows).Close
        - (*google.golang.org/grpc.ClientConn).Close
        - (*github.com/metasrv/metasrv/client.Client).Close
        - (net.Listener).Close
        - (net.Conn).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*text/tabwriter.Writer).Flush

    errorlint:
      asserts: true
      comparison: true

    # Guard rails far above what the code should have: split by concept long before.
    funlen:
      lines: 80
      statements: -1
      ignore-comments: true

    gocritic:
      disable-all: true
      enabled-checks:
        - appendAssign
        - badCall
        - badCond
        - badLock
        - commentedOutCode
        - dupArg
        - dupBranchBody
        - dupCase
        - dupSubExpr
        - exitAfterDefer
        - nilValReturn
        - sloppyLen
        - sortSlice
        - sprintfQuotedString
        - uncheckedInlineErr
        - unnecessaryDefer

    govet:
      enable-all: true
      disable:
        - fieldalignment # order of fields is for the reader
        - shadow # err is shadowed on purpose

    # Only for comments: see the exclusions.
    lll:
      line-length: 100
      tab-width: 4

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
          arguments: [disableStutteringCheck]
        - name: file-length-limit
          arguments: [{max: 500, skipComments: true, skipBlankLines: true}]
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: receiver-naming
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: use-any
        - name: var-declaration

    sloglint:
      no-mixed-args: true
      key-naming-case: snake

    unparam:
      check-exported: false

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^(os\.Exit|log\.(Fatal|Panic).*)$
          msg: return an error; only main ends the process
        - pattern: ^rapid\.(Check|MakeCheck)$
          msg: "random tests are seeded: use property.Check"
        - pattern: ^(fmt\.Fprint(f|ln)?|io\.WriteString)$
          msg: metactl writes by its printer, which shows text from the cluster as text

  exclusions:
    generated: lax
    rules:
      # Comments wrap at 100 columns. Lines of code may be longer.
      - linters: [lll]
        source: ^\s*([^/\s]|/[^/]|//(go:|nolint))
      - path-except: ^cmd/metactl/
        linters: [forbidigo]
        text: metactl writes by its printer
      - path: ^cmd/metactl/internal/output/printer\.go$
        linters: [forbidigo]
        text: metactl writes by its printer
      - path: _test\.go$
        linters: [errcheck, funlen, unparam, bodyclose]
      - path: _test\.go$
        linters: [forbidigo]
        text: only main ends the process|metactl writes by its printer
      - path: (^|/)main(_test)?\.go$
        linters: [forbidigo]
        text: only main ends the process
      # Tests are read beside what they test.
      - path: _test\.go$
        linters: [revive]
        text: "exported|package-comments|file-length"
      # "ErrX: when it is returned" reads better than a sentence.
      - linters: [revive]
        text: should be of the form
      # An RPC is documented once, in its .proto file.
      - path: ^server/internal/api/
        linters: [revive]
        text: "^exported: exported method"
        source: \*metasrvpb\.\w+Request\b
      # unparam doesn't see that a type parameter requires these methods.
      - path: ^examples/(kv/store|pebble/engine)\.go$
        linters: [unparam]
      # Nobody imports commands and examples.
      - path: ^(cmd|examples|bench)/
        linters: [revive]
        text: "^exported"

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
