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
    - depguard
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

    # The directions of DESIGN and ARCHITECTURE: (root) ← raftfsm/state ← catalog ← router ← scheduler; consensus
    # only in raftfsm, gRPC services only in server, and the example database only on what an embedder has.
    depguard:
      rules:
        root:
          list-mode: strict
          files: ["${config-path}/*.go", "!$test"]
          allow: [$gostd]

        raft:
          files:
            - "$all"
            - "!${config-path}/raftfsm/*.go"
            - "!${config-path}/raftfsm/{logstore,boltfile,peernet,raftlog,transport,internal}/**"
            - "!${config-path}/client/datanode/internal/sharedlog/**"
            - "!${config-path}/client/datanode/replicated/migrate*.go"
          deny: &consensus
            - pkg: github.com/hashicorp/raft
              desc: raft is known to package raftfsm only; use state.Proposer, Viewer, Barrier or Feed
            - pkg: go.etcd.io/bbolt
              desc: bbolt is known to package raftfsm only

        grpc:
          files:
            - "$all"
            - "!${config-path}/server/**"
            - "!${config-path}/client/**"
            - "!${config-path}/console/**"
            - "!${config-path}/certs/rpc/**"
            - "!${config-path}/cmd/**"
            - "!${config-path}/internal/{loadgen,bench,tracing,conformance}/**"
            - "!${config-path}/bench/**"
            - "!${config-path}/deploy/controller/**"
            - "!${config-path}/proto/**"
            - "!${config-path}/examples/**"
          deny:
            - pkg: google.golang.org/grpc
              desc: only server, client and the commands speak gRPC; return a *metasrv.Error

        proto:
          list-mode: lax
          files: ["${config-path}/proto/**", "!$test"]
          allow: [github.com/metasrv/metasrv/proto]
          deny: &own
            - pkg: github.com/metasrv/metasrv/
              desc: against the direction of dependencies, see the rules in .golangci.yml

        certs:
          list-mode: lax
          files: ["${config-path}/certs/**", "!$test"]
          allow: [github.com/metasrv/metasrv/certs]
          deny: *own
        state:
          list-mode: lax
          files: ["${config-path}/raftfsm/state/**", "!$test"]
          # The messages of v1 are parts of records.
          allow: [github.com/metasrv/metasrv/proto/metasrv/storage, github.com/metasrv/metasrv/proto/metasrv/v1]
          deny: *own
        machine:
          list-mode: lax
          files: ["${config-path}/raftfsm/machine/**", "${config-path}/raftfsm/memory/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/raftfsm
            - github.com/metasrv/metasrv/proto/metasrv/storage
            - github.com/metasrv/metasrv/proto/metasrv/v1
          deny: *own
        disk:
          list-mode: lax
          files: ["${config-path}/raftfsm/{disk,boltfile,internal/broken,internal/disktest}/**"]
          allow: [github.com/metasrv/metasrv/raftfsm/disk, github.com/metasrv/metasrv/internal/devtools/seed]
          deny: *own
        raftfsm-clock:
          list-mode: lax
          files: ["${config-path}/raftfsm/internal/clock/**"]
          deny: *own
        raftfsm-statecheck:
          list-mode: lax
          files: ["${config-path}/raftfsm/internal/statecheck/**"]
          allow: [github.com/metasrv/metasrv/proto/metasrv/storage]
          deny: *own
        raftfsm-checkpoint:
          list-mode: lax
          files: ["${config-path}/raftfsm/internal/checkpoint/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/proto/metasrv/storage
            - github.com/metasrv/metasrv/raftfsm/boltfile
            - github.com/metasrv/metasrv/raftfsm/disk
            - github.com/metasrv/metasrv/raftfsm/machine
            - github.com/metasrv/metasrv/raftfsm/snapshot
            - github.com/metasrv/metasrv/raftfsm/state
          deny: *own
        raftfsm-fsm:
          list-mode: lax
          files: ["${config-path}/raftfsm/internal/fsm/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/proto/metasrv/storage
            - github.com/metasrv/metasrv/raftfsm/disk
            - github.com/metasrv/metasrv/raftfsm/internal
            - github.com/metasrv/metasrv/raftfsm/machine
            - github.com/metasrv/metasrv/raftfsm/state
          deny: *own
        logstore:
          list-mode: lax
          files: ["${config-path}/raftfsm/logstore/**"]
          allow:
            - github.com/metasrv/metasrv/raftfsm/disk
            - github.com/metasrv/metasrv/raftfsm/boltfile
            - github.com/metasrv/metasrv/raftfsm/internal/broken
            - github.com/metasrv/metasrv/raftfsm/internal/disktest
            - github.com/metasrv/metasrv/internal/devtools/seed
          deny: *own
        peernet:
          list-mode: lax
          files: ["${config-path}/raftfsm/peernet/**", "!$test"]
          allow: [github.com/metasrv/metasrv/proto/metasrv/peer, github.com/metasrv/metasrv/certs$, github.com/metasrv/metasrv/internal/dial]
          deny: *own
        transport:
          list-mode: lax
          files: ["${config-path}/raftfsm/{transport,raftlog}/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/raftfsm/transport
            - github.com/metasrv/metasrv/raftfsm/disk
            - github.com/metasrv/metasrv/raftfsm/internal/broken
            - github.com/metasrv/metasrv/raftfsm/logstore
            - github.com/metasrv/metasrv/raftfsm/peernet
          deny: *own
        raftfsm:
          list-mode: lax
          files: ["${config-path}/raftfsm/*.go", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/memberid
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/raftfsm
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/internal/semaphore
          deny: *own

        offline:
          list-mode: lax
          files: ["${config-path}/raftfsm/offline/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/memberid
            - github.com/metasrv/metasrv/raftfsm
            - github.com/metasrv/metasrv/proto/metasrv/peer
            - github.com/metasrv/metasrv/proto/metasrv/storage
          deny: *own

        backup:
          list-mode: lax
          files: ["${config-path}/backup/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/bucket
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/raftfsm/disk
            - github.com/metasrv/metasrv/raftfsm/machine
            - github.com/metasrv/metasrv/raftfsm/snapshot
            - github.com/metasrv/metasrv/proto/metasrv/storage
          deny: *own

        catalog:
          list-mode: lax
          files: ["${config-path}/catalog/**", "!$test"]
          allow: [github.com/metasrv/metasrv/raftfsm/state, github.com/metasrv/metasrv/proto/metasrv, github.com/metasrv/metasrv/catalog/schema]
          deny: *own
        router:
          list-mode: lax
          files: ["${config-path}/router/**", "!${config-path}/router/partition/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/raftfsm/state
            - github.com/metasrv/metasrv/raftfsm/machine
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/catalog
            - github.com/metasrv/metasrv/config
            # What nodes report is declared there.
            - github.com/metasrv/metasrv/heartbeat
            - github.com/metasrv/metasrv/internal/watermark
            - github.com/metasrv/metasrv/router
          deny: *own
        partition:
          list-mode: lax
          files: ["${config-path}/router/partition/**"]
          allow: [github.com/metasrv/metasrv/proto/metasrv/v1, github.com/metasrv/metasrv/router/partition, github.com/metasrv/metasrv/internal/devtools/seed]
          deny: *own
        scheduler:
          list-mode: lax
          files: ["${config-path}/scheduler/*.go", "${config-path}/scheduler/placement/*.go", "!$test"]
          allow: [github.com/metasrv/metasrv/proto/metasrv, github.com/metasrv/metasrv/scheduler/placement]
          deny: *own
        # The loops of the metasrv leader decide on what the domain packages say.
        loops:
          list-mode: lax
          files: ["${config-path}/scheduler/*/**", "!${config-path}/scheduler/internal/clustertest/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/raftfsm/state
            - github.com/metasrv/metasrv/raftfsm/machine
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/catalog
            - github.com/metasrv/metasrv/config
            - github.com/metasrv/metasrv/heartbeat
            - github.com/metasrv/metasrv/internal/health
            - github.com/metasrv/metasrv/internal/nodehealth
            - github.com/metasrv/metasrv/internal/statehash
            - github.com/metasrv/metasrv/internal/stops
            - github.com/metasrv/metasrv/internal/timers
            - github.com/metasrv/metasrv/internal/watermark
            - github.com/metasrv/metasrv/lock
            - github.com/metasrv/metasrv/procedure
            - github.com/metasrv/metasrv/router
            - github.com/metasrv/metasrv/scheduler
          deny: *own
        heartbeat:
          list-mode: lax
          files: ["${config-path}/heartbeat/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/raftfsm/state
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/heartbeat
            - github.com/metasrv/metasrv/internal/nodehealth
            - github.com/metasrv/metasrv/internal/statehash
          deny: *own
        store:
          list-mode: lax
          files: ["${config-path}/kv/**", "!$test"]
          allow: [github.com/metasrv/metasrv/raftfsm/state, github.com/metasrv/metasrv/proto/metasrv, github.com/metasrv/metasrv/lock]
          deny: *own
        domains:
          list-mode: lax
          files: ["${config-path}/lock/**", "${config-path}/procedure/**", "${config-path}/config/**", "${config-path}/auth/**", "${config-path}/audit/*.go", "!$test"]
          allow:
            - github.com/metasrv/metasrv/raftfsm/state
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/heartbeat/succession
            - github.com/metasrv/metasrv/internal/rpcspec
            - github.com/metasrv/metasrv/internal/watermark
          deny: *own
        rpcspec:
          list-mode: lax
          files: ["${config-path}/internal/rpcspec/**"]
          allow: [github.com/metasrv/metasrv/proto/metasrv/v1]
          deny: *own
        trail:
          list-mode: lax
          files: ["${config-path}/audit/trail/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/audit
            - github.com/metasrv/metasrv/auth
            - github.com/metasrv/metasrv/catalog/schema
            - github.com/metasrv/metasrv/internal/rpcspec
            - github.com/metasrv/metasrv/lock
          deny: *own
        domain-tests:
          files: ["${config-path}/{catalog,router,scheduler,heartbeat,kv,lock,procedure,config,auth,audit,raftfsm/state}/**_test.go"]
          deny:
            - pkg: github.com/metasrv/metasrv/raftfsm$
              desc: tests of rules run on raftfsm/memory
            - pkg: github.com/metasrv/metasrv/server
              desc: tests of rules run on raftfsm/memory
            - pkg: github.com/metasrv/metasrv/client
              desc: tests of rules run on raftfsm/memory

        client:
          list-mode: lax
          files: ["${config-path}/client/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/proto/metasrv
            - github.com/metasrv/metasrv/catalog/schema
            - github.com/metasrv/metasrv/router/partition
            - github.com/metasrv/metasrv/heartbeat/digest
            - github.com/metasrv/metasrv/internal/bucket
            - github.com/metasrv/metasrv/internal/dial
            - github.com/metasrv/metasrv/internal/objectlog
            - github.com/metasrv/metasrv/internal/rpcspec
            - github.com/metasrv/metasrv/internal/tokentext
            - github.com/metasrv/metasrv/certs
            - github.com/metasrv/metasrv/client
          deny:
            - pkg: github.com/metasrv/metasrv/
              desc: frontends and datanodes embed the client; it brings no part of the server with it
        server:
          list-mode: lax
          files: ["${config-path}/server/**", "!$test"]
          deny:
            - pkg: github.com/metasrv/metasrv/client
              desc: the server is not its own client
            - pkg: github.com/metasrv/metasrv/cmd
              desc: commands import the server
        # The layers of server/DESIGN.md.
        server-layer-1:
          list-mode: lax
          files: ["${config-path}/server/internal/{rpcerr,hostport,seq,reach,recorder,loadhistory}/**", "!$test"]
          deny: &server
            - pkg: github.com/metasrv/metasrv/server
              desc: against the layers of server/DESIGN.md; declare an interface
        server-layer-2:
          list-mode: lax
          files: ["${config-path}/server/internal/{admit,access}/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/server/internal/rpcerr
          deny: *server
        server-layer-3:
          list-mode: lax
          files: ["${config-path}/server/internal/{respond,member}/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/server/internal/access
            - github.com/metasrv/metasrv/server/internal/admit
            - github.com/metasrv/metasrv/server/internal/reach
            - github.com/metasrv/metasrv/server/internal/recorder
          deny: *server
        server-layer-4:
          list-mode: lax
          files: ["${config-path}/server/internal/{watch,monitor,duties,pipeline,relay,gateway}/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/server/internal/access
            - github.com/metasrv/metasrv/server/internal/admit
            - github.com/metasrv/metasrv/server/internal/hostport
            - github.com/metasrv/metasrv/server/internal/loadhistory
            - github.com/metasrv/metasrv/server/internal/member
            - github.com/metasrv/metasrv/server/internal/reach
            - github.com/metasrv/metasrv/server/internal/recorder
            - github.com/metasrv/metasrv/server/internal/respond
            - github.com/metasrv/metasrv/server/internal/rpcerr
            - github.com/metasrv/metasrv/server/internal/seq
          deny: *server
        server-layer-5:
          list-mode: lax
          files: ["${config-path}/server/internal/api/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/server/internal/access
            - github.com/metasrv/metasrv/server/internal/admit
            - github.com/metasrv/metasrv/server/internal/hostport
            - github.com/metasrv/metasrv/server/internal/member
            - github.com/metasrv/metasrv/server/internal/monitor
            - github.com/metasrv/metasrv/server/internal/reach
            - github.com/metasrv/metasrv/server/internal/respond
            - github.com/metasrv/metasrv/server/internal/seq
            - github.com/metasrv/metasrv/server/internal/watch
          deny: *server
        server-layer-6:
          list-mode: lax
          files: ["${config-path}/server/internal/{greptime,web}/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/server/internal/access
            - github.com/metasrv/metasrv/server/internal/admit
            - github.com/metasrv/metasrv/server/internal/api
            - github.com/metasrv/metasrv/server/internal/gateway
            - github.com/metasrv/metasrv/server/internal/relay
            - github.com/metasrv/metasrv/server/internal/member
            - github.com/metasrv/metasrv/server/internal/monitor
            - github.com/metasrv/metasrv/server/internal/respond
          deny: *server
        console:
          list-mode: lax
          files: ["${config-path}/console/**"]
          allow:
            - github.com/metasrv/metasrv/catalog/schema
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/proto/metasrv/v1
            - github.com/metasrv/metasrv/router/partition
          deny:
            - pkg: github.com/metasrv/metasrv/
              desc: the console uses only the public API
        server-wiring:
          list-mode: lax
          files: ["${config-path}/server/*.go", "!$test"]
          deny:
            - pkg: google.golang.org/protobuf
              desc: &wiring server only wires; requests are handled below server/internal
            - pkg: google.golang.org/grpc/metadata
              desc: *wiring
            - pkg: google.golang.org/grpc/peer
              desc: *wiring
            - pkg: google.golang.org/grpc/status
              desc: *wiring
            - pkg: github.com/metasrv/metasrv/server/internal/rpcerr
              desc: *wiring
            - pkg: github.com/metasrv/metasrv/internal/health
              desc: *wiring
            - pkg: github.com/metasrv/metasrv/raftfsm/machine
              desc: *wiring
            - pkg: github.com/metasrv/metasrv/scheduler/observed
              desc: *wiring
        metactl:
          list-mode: lax
          files: ["${config-path}/cmd/metactl/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/internal/shell
            - github.com/metasrv/metasrv/internal/memberid
            - github.com/metasrv/metasrv/certs
            - github.com/metasrv/metasrv/client
            - github.com/metasrv/metasrv/cmd/internal/cli
            - github.com/metasrv/metasrv/cmd/metactl/internal/glance
            - github.com/metasrv/metasrv/cmd/metactl/internal/await
            - github.com/metasrv/metasrv/cmd/metactl/internal/output
            - github.com/metasrv/metasrv/cmd/metactl/internal/verify
            - github.com/metasrv/metasrv/internal/tokentext
            - github.com/metasrv/metasrv/internal/bench
            - github.com/metasrv/metasrv/internal/conformance
            - github.com/metasrv/metasrv/internal/health
            - github.com/metasrv/metasrv/internal/tracing
            - github.com/metasrv/metasrv/internal/loadgen
            - github.com/metasrv/metasrv/proto/metasrv
            # The names of roles, and the hashes of tokens.
            - github.com/metasrv/metasrv/auth
            - github.com/metasrv/metasrv/backup
            - github.com/metasrv/metasrv/raftfsm/snapshot
            - github.com/metasrv/metasrv/catalog/schema
            - github.com/metasrv/metasrv/router/partition
            # "metactl simulate" runs the policies of the metasrv leader.
            - github.com/metasrv/metasrv/scheduler/balance
            - github.com/metasrv/metasrv/scheduler/simulate
          deny: *own
        metactl-output:
          list-mode: lax
          files: ["${config-path}/cmd/metactl/internal/output/**"]
          allow: [github.com/metasrv/metasrv/cmd/internal/cli, github.com/metasrv/metasrv/proto/metasrv/v1]
          deny: *own
        configfile:
          list-mode: lax
          files: ["${config-path}/cmd/internal/configfile/**", "!$test"]
          allow: [github.com/metasrv/metasrv/cmd/internal/cli]
          deny: *own
        bench:
          list-mode: lax
          files: ["${config-path}/internal/bench/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/client
            - github.com/metasrv/metasrv/internal/loadgen
            - github.com/metasrv/metasrv/internal/proc
            - github.com/metasrv/metasrv/proto/metasrv/v1
            - github.com/metasrv/metasrv/router/partition
          deny: *own
        controller:
          list-mode: lax
          files: ["${config-path}/deploy/controller/**", "!$test"]
          allow: [github.com/metasrv/metasrv/certs, github.com/metasrv/metasrv/client, github.com/metasrv/metasrv/proto/metasrv/v1]
          deny: *own
        loadgen:
          list-mode: lax
          files: ["${config-path}/internal/{diagnosis,links,loadgen,ports,proc,testwait,tracing}/**", "!$test"]
          deny: *own
        examples:
          list-mode: lax
          files: ["${config-path}/examples/**", "!$test"]
          allow:
            - github.com/metasrv/metasrv/client
            - github.com/metasrv/metasrv/certs
            - github.com/metasrv/metasrv/proto/metasrv/v1
            - github.com/metasrv/metasrv/proto/metasrv/datanode/v1
            - github.com/metasrv/metasrv/catalog/schema
            - github.com/metasrv/metasrv/router/partition
            - github.com/metasrv/metasrv/examples
            # Only the programs use them that start a cluster to test or to show it.
            - github.com/metasrv/metasrv/internal/links
            - github.com/metasrv/metasrv/internal/loadgen
            - github.com/metasrv/metasrv/internal/ports
            - github.com/metasrv/metasrv/internal/proc
            # Only the programs send spans. An embedder sets a tracer provider of its own.
            - github.com/metasrv/metasrv/internal/tracing
          deny:
            - pkg: github.com/metasrv/metasrv/
              desc: an example uses what every embedder can use

        # The scope of these two is that of the forbidigo rule on time below and of tools/lint/purity.
        pure:
          files: &pure
            - "${config-path}/{catalog,router,kv,lock,config,auth,internal/watermark,raftfsm/machine,scheduler/decision}/**"
            - "${config-path}/{heartbeat,scheduler,procedure,audit}/{apply,applier,record,keys,kind}*.go"
            - "!$test"
          deny:
            - {pkg: math/rand, desc: "apply code is pure: random numbers come in with the command"}
            - {pkg: crypto/rand, desc: "apply code is pure: random numbers come in with the command"}
            - {pkg: hash/maphash, desc: "apply code is pure: maphash has another seed in each process"}
            - {pkg: os, desc: "apply code is pure: no I/O"}
            - {pkg: io/fs, desc: "apply code is pure: no I/O"}
            - {pkg: net, desc: "apply code is pure: no I/O"}
            - {pkg: syscall, desc: "apply code is pure: no I/O"}
            - {pkg: log, desc: "apply code is pure: return an error, the caller logs"}
            - {pkg: runtime, desc: "apply code is pure: members differ in it"}
            - {pkg: unsafe, desc: "apply code is pure"}

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTimer|NewTicker|Local)$
          pkg: ^time$
          msg: "apply code is pure: time comes in with the command"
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
      # What is pure is listed once more because forbidigo has no files of its own.
      - path-except: ^(catalog|router|kv|lock|config|auth|internal/watermark|raftfsm/machine|scheduler/decision)/|^(heartbeat|procedure|audit|internal/events|internal/quota|internal/timers|internal/stops)/(apply|applier|record|keys|kind)[^/]*\.go$
        linters: [forbidigo]
        text: apply code is pure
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
        text: apply code is pure|only main ends the process|metactl writes by its printer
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
