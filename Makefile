# Most targets need only Go and GNU make. Tools are built from the versions that the go.mod files
# below tools pin. Nothing is installed.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
.ONESHELL:
ifeq ($(filter oneshell,$(.FEATURES)),)
$(warning this make is older than GNU make 3.82, so some targets will fail. On macOS: brew install make, and use gmake)
endif

GO ?= go
# A test that hangs is killed with a stack trace of every goroutine.
TEST_TIMEOUT ?= 15m
TESTFLAGS ?=
PACKAGES ?= ./...
# $(call go-test,flags of internal/devtools/ci,flags of go test) runs tests of all modules, and names those
# that were skipped. Many tests wait for timers and disks, so more of them run at a time than there
# are processors. make lint runs go vet.
go-test = $(GO) run ./internal/devtools/ci test -modules '$(MODULES)' -packages '$(PACKAGES)' $(1) -- \
  -timeout $(TEST_TIMEOUT) -p $$((2 * $$(getconf _NPROCESSORS_ONLN))) -parallel 8 -vet=off $(2) $(TESTFLAGS)
# $(list-changes) writes the files of the current change to $(CHANGES).
CHANGES = $(BIN)/changed.txt
list-changes = mkdir -p $(BIN); .ci/changed > $(CHANGES)

MODULES := . examples/tsdb examples/pebble bench deploy/controller
# The modules below tools that have code. Their tests have targets of their own.
TOOL_MODULES := tools/api tools/kubernetes tools/lint tools/release
BIN := $(CURDIR)/bin
BINARIES := -metasrv $(BIN)/metasrv -metactl $(BIN)/metactl -tsdb $(BIN)/tsdb
PROTO_DIRS := proto examples/tsdb/proto
OPENAPI_DIR := $(CURDIR)/server/internal/gateway
BUF := $(GO) tool -modfile=$(CURDIR)/tools/go.mod buf
# The example's messages use those of metasrv.v1, so buf reads them from the root.
FROM_ROOT := ../../.. --config buf.yaml --path ../../../examples/tsdb/proto/tsdb
GOLANGCI := $(GO) tool -modfile=$(CURDIR)/tools/lint/go.mod golangci-lint
# The linter checks one module at a time. Paths in its configuration are relative to the root.
LINT_CONFIG := $(CURDIR)/.golangci.yml

# $(call each-module,command[,further modules]) runs the command in the folder of each module, also
# after one of them has failed.
each-module = failed=; for module in $(MODULES) $(2); do (cd $$module && $(1)) || failed=1; done; [ -z "$$failed" ]

# $(call commits,names) turns release numbers, git revisions, "latest" and "all" into commits.
commits = $(foreach name,$(1),$(or $(shell tools/released commits '$(name)'),$(error there is no release $(name))))
RELEASED = $(call commits,all)
FROM ?= latest

# With less garbage collection, the compiler, the linters and simulations need less CPU time. Tests
# that measure the memory of processes keep the default.
build quick test scenarios simulations tsdb-tests race-sample fences fences-sample lint api: export GOGC ?= 400

.PHONY: help
help: ## Print this list
	@awk -F ':.*## ' '/^##@ / { print "\n" substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

##@ Build and try

# The commit and its date, for the version command. Without git, they are unknown.
RELEASE_PACKAGE := github.com/metasrv/metasrv/internal/release
SOURCE = $(shell git log -1 --format='-X $(RELEASE_PACKAGE).builtFrom=%H -X $(RELEASE_PACKAGE).builtOn=%cs' 2>/dev/null)
EXAMPLE_SOURCE = $(shell git log -1 --format='-X main.builtFrom=%h -X main.builtOn=%cs' 2>/dev/null)

.PHONY: build
build: ## Build bin/metasrv, bin/metactl, bin/tsdb and the programs that drive tsdb
	$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/...
	cd examples/tsdb && $(GO) build -ldflags "$(EXAMPLE_SOURCE)" -o $(BIN)/ ./cmd/... ./demo ./chaos ./platform ./balance

.PHONY: controller
controller: ## Build bin/metasrv-controller, the controller of the Helm chart
	$(GO) build -C deploy/controller -ldflags "$(SOURCE)" -o $(BIN)/metasrv-controller .

.PHONY: pebble
pebble: ## Build bin/pebble, the example of a storage engine
	$(GO) build -C examples/pebble -o $(BIN)/ .

.PHONY: programs
programs: build pebble
	$(GO) build -o $(BIN)/ ./examples/kv

.PHONY: demo
demo: ## Show a whole cluster surviving the loss of its leader, of a datanode and of all members, then end it
	@echo 'Building metasrv (1 of 2). The first build downloads and compiles its libraries, which takes minutes.'
	$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv $(if $(TLS),./cmd/metactl)
	echo "Building the example database and the demonstration (2 of 2), after $$SECONDS s."
	$(GO) build -C examples/tsdb -ldflags "$(EXAMPLE_SOURCE)" -o $(BIN)/ ./cmd/tsdb ./demo
	echo "Starting the cluster, after $$SECONDS s."
	$(BIN)/demo $(BINARIES) $(if $(TLS),-tls)

.PHONY: run
run: build ## Run a cluster that follows its load until Ctrl-C (LOAD=1 puts load on it, TLS=1 encrypts)
	$(BIN)/demo $(BINARIES) -platform $(BIN)/platform -stay $(if $(LOAD),-load) $(if $(TLS),-tls)

.PHONY: fleet
fleet: build ## Check in some minutes that a cluster grows with its load from three datanodes to five, and shrinks again
	@$(BIN)/demo $(BINARIES) -platform $(BIN)/platform -fleet $(if $(TLS),-tls)

# Without DURATION it takes five and a half minutes.
.PHONY: balance
balance: build ## Show for DURATION (such as 5m) how regions move by load, and how a hot one is split; SCENE=moves or split
	@$(BIN)/balance $(BINARIES) $(if $(SCENE),-scene $(SCENE)) $(if $(filter-out file,$(origin DURATION)),-duration $(DURATION))

.PHONY: clean
clean: ## Remove what build made
	rm -rf $(BIN)

##@ Test

.PHONY: quick
quick: check-fmt ## Vet, and test with -short the packages that the current change affects (BASE=commit)
	@base=$$(.ci/changed --base)
	echo "checking the changes since $$base"
	$(list-changes)
	$(call each-module,$(GO) vet ./...)
	$(call go-test,-suite unmarked -changed $(CHANGES),-short)

.PHONY: test
test: ## Run the tests of all modules, except those of e2e, slow-e2e, scenarios, simulations and tsdb-tests (FIRST=n sets the base seed)
	@$(call go-test,-suite test,-count=1)

# If too many clusters run in real time at once, their heartbeats come too late, and datanodes seem
# to fail.
FEW_AT_ONCE = -p $$(getconf _NPROCESSORS_ONLN) -parallel 4

.PHONY: e2e
e2e: programs ## Run the tests of whole clusters in real time, and those that start processes (the console's need Chromium)
	@E2E_BIN=$(BIN) $(call go-test,-suite e2e,-count=1 $(FEW_AT_ONCE))

.PHONY: slow-e2e
slow-e2e: programs ## Run the end-to-end tests that need much CPU time
	@E2E_BIN=$(BIN) $(call go-test,-suite slow-e2e,-count=1)

.PHONY: scenarios
scenarios: ## Run the tests of whole clusters in simulated time
	@$(call go-test,-suite scenarios,-count=1)

.PHONY: simulations
simulations: ## Run the tests that compute for long, such as simulated weeks of the scheduler
	@$(call go-test,-suite simulations,-count=1)

.PHONY: tsdb-tests
tsdb-tests: ## Run the tests of the example database's SQL engine, protocols, store and tools
	@$(call go-test,-suite tsdb-tests,-count=1)

# The race detector finds races on one processor, too. Go 1.27 doesn't need -cpu 1 for simulated time.
# Under the race detector, tests compute more than they wait. Too many at once miss their timeouts.
.PHONY: race
race: programs ## Run every test of all modules under the race detector (needs a C compiler)
	@E2E_BIN=$(BIN) CGO_ENABLED=1 $(call go-test,-suite all,-count=1 -race -cpu 1 $(FEW_AT_ONCE))

.PHONY: race-sample
race-sample: ## Run the short tests that are nearest to the current change under the race detector
	@$(list-changes)
	CGO_ENABLED=1 $(call go-test,-suite unmarked -changed $(CHANGES) -sample,-count=1 -race -cpu 1 -short)

FUZZ_TIME ?= 10s

.PHONY: fuzz
fuzz: ## Fuzz each fuzz target for FUZZ_TIME (10s)
	@failed=
	for found in $$(git grep --untracked -o '^func Fuzz[[:alnum:]_]*' -- '*_test.go' | sed 's/func //'); do
	  echo "fuzzing $$found"
	  $(GO) test -C "$${found%/*}" -vet=off -run '^$$' -fuzz "^$${found#*:}$$" -fuzztime $(FUZZ_TIME) -fuzzminimizetime 100x || failed=1
	done
	[ -z "$$failed" ]

##@ Format, lint and generate

.PHONY: fmt
fmt: ## Format the Go code
	$(call each-module,$(GOLANGCI) fmt --config $(LINT_CONFIG))

.PHONY: check-fmt
check-fmt: ## Fail if gofmt would change a file
	@all=$$(git ls-files --cached --others --exclude-standard '*.go')
	files=$$(gofmt -l $$all)
	if [ -n "$$files" ]; then printf 'not formatted, run make fmt:\n%s\n' "$$files" >&2; exit 1; fi

.PHONY: lint
lint: check-nolint ## Lint all modules: bugs, style, purity of apply code
	$(call each-module,$(GO) vet ./...)
	$(call each-module,$(GOLANGCI) run --config $(LINT_CONFIG) ./...,$(TOOL_MODULES))
	$(GO) test -C tools/lint ./purity
	$(GO) build -C tools/lint -o $(BIN)/purity ./purity
	$(BIN)/purity ./...

.PHONY: check-nolint
check-nolint: ## Fail if a nolint comment names a linter that is not enabled
	@enabled=$$(sed -n '/^  enable:$$/,/^$$/s/^    - //p' $(LINT_CONFIG) | paste -s -d '|' -)
	if git grep --untracked -n -o -E '//nolint:[[:alnum:]_,]+' -- '*.go' | grep -v -E "//nolint:(($$enabled),?)+$$"; then
	  echo 'these comments name linters that .golangci.yml does not enable' >&2; exit 1
	fi

.PHONY: tidy-check
tidy-check: ## Fail if go mod tidy would change a go.mod or go.sum
	$(call each-module,$(GO) mod tidy -diff)

.PHONY: check-workflows
check-workflows: ## Check the workflows of GitHub Actions
	$(GO) tool -modfile=$(CURDIR)/tools/workflows/go.mod actionlint

.PHONY: govulncheck
govulncheck: ## Fail if a module calls code with a known vulnerability (needs vuln.go.dev, or VULNDB=URL)
	$(call each-module,$(GO) tool -modfile=$(CURDIR)/tools/vulncheck/go.mod govulncheck $(if $(VULNDB),-db $(VULNDB)) ./...)

.PHONY: proto
proto: ## Generate the Go code of the protocol, and the OpenAPI documents
	cd $(CURDIR)/proto && $(BUF) generate && $(BUF) generate --template buf.gen.openapi.yaml -o $(OPENAPI_DIR)
	cd $(CURDIR)/examples/tsdb/proto && $(BUF) generate $(FROM_ROOT) --template buf.gen.yaml

.PHONY: check-proto
check-proto: ## Fail if the generated code is not what the protocol generates
	tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT
	cd $(CURDIR)/proto && $(BUF) generate -o "$$tmp/proto" && $(BUF) generate --template buf.gen.openapi.yaml -o "$$tmp"
	cd $(CURDIR)/examples/tsdb/proto && $(BUF) generate $(FROM_ROOT) --template buf.gen.yaml -o "$$tmp/examples/tsdb/proto"
	sums() { cd "$$1" && find $(PROTO_DIRS) -name '*.pb.go' -exec sha256sum {} + | sort -k 2; }
	diff <(sums $(CURDIR)) <(sums "$$tmp") && cmp {$(OPENAPI_DIR),"$$tmp"}/openapi.json && cmp {$(OPENAPI_DIR),"$$tmp"}/openapi_v1.json ||
	  { echo 'run make proto, and commit what it changes' >&2; exit 1; }

.PHONY: proto-lint
proto-lint: ## Check the style of the protocol
	cd $(CURDIR)/proto && $(BUF) lint
	cd $(CURDIR)/examples/tsdb/proto && $(BUF) lint $(FROM_ROOT)

.PHONY: docs
docs: ## Generate the references in docs: flags, metrics, metactl, errors, problems and packages
	$(GO) test ./cmd/metasrv -run '^TestReference$$' -update
	$(GO) test ./cmd/metactl -run '^Test(Reference|ProblemReference)$$' -update
	$(GO) test ./server/internal/gateway -run '^TestErrorReference$$' -update
	$(GO) test ./internal/devtools/layers -run '^TestPackageList$$' -update

.PHONY: screenshots
screenshots: ## Take pictures of the console after HISTORY (13m) of load: docs/console.png, and all pages in bin/screenshots
	@.ci/chromium > /dev/null || { echo 'this needs Chromium. CHROMIUM=PATH names it' >&2; exit 1; }
	mkdir -p $(BIN)/screenshots
	$(GO) test -C examples/tsdb ./consoletest -v -count=1 -timeout 0 -run TestScreenshots -screenshots $(BIN)/screenshots $(if $(HISTORY),-history $(HISTORY))
	cp $(BIN)/screenshots/overview-light.png docs/console.png

##@ Test under faults

# The targets that search for faults draw a new base seed, unless FIRST is set. SEED repeats one
# schedule. A search runs a number of schedules in each of two processes. LINEAR_SECONDS ends it
# earlier. DURATION is how long real processes are disturbed. Wrong histories go to LINEAR_OUT.
REGION_SCHEDULES ?= $(if $(filter file,$(origin LINEAR_SCHEDULES)),100,$(LINEAR_SCHEDULES))
LINEAR_SCHEDULES ?= 1500
LINEAR_SECONDS ?=
DURATION ?= 1m
NEW_SEED = export FIRST=$${FIRST:-$$(date +%s)}; $(call positive,FIRST)

# $(call positive,VARIABLE) fails unless a variable of the shell is a whole number from 1.
positive = [[ $$$(1) =~ ^[1-9][0-9]*$$ ]] || { echo "$(1)=$$$(1) can't be used: it must be a whole number from 1" >&2; exit 2; }

# $(call search,package,test,schedules) runs a test in two processes, with different seeds.
define search
tmp=$$(mktemp -d); trap 'kill $$(jobs -p) 2> /dev/null || true; rm -rf "$$tmp"' EXIT
$(GO) test -c -vet=off -o "$$tmp/test" $(1)
export SCHEDULES=$${SCHEDULES:-$(3)} SECONDS_LIMIT=$${SECONDS_LIMIT:-$(LINEAR_SECONDS)}
$(call positive,SCHEDULES)
"$$tmp/test" -test.v -test.run '^$(2)$$' & other=$$!
failed=0
FIRST=$$((FIRST + SCHEDULES)) "$$tmp/test" -test.v -test.run '^$(2)$$' || failed=1
wait $$other && exit $$failed
endef

.PHONY: linear
linear: ## Check histories under faults: simulated, with broken builds that must be caught, and with real processes
	@$(NEW_SEED)
	if [ -n "$${SEED:-}" ]; then $(MAKE) member-schedules; else $(MAKE) --keep-going schedules broken-members soak; fi

.PHONY: schedules
schedules: member-schedules regions ## Run schedules of faults against members and against datanodes, in simulated time

.PHONY: member-schedules
member-schedules: ## Disturb three or five members in simulated time: their history must be linearizable
	@$(NEW_SEED)
	if [ -n "$${SEED:-}" ]; then $(GO) test -v -count=20 -failfast -run '^TestSchedules$$' ./cmd/metasrv/sim; exit; fi
	$(call search,./cmd/metasrv/sim,TestSchedules,$(LINEAR_SCHEDULES))

# With SEED and SHRINK=1, the schedule has only the events that its fault needs. See also:
# go doc ./server/regionsim
.PHONY: regions
regions: ## Disturb datanodes in simulated time: regions must stay writable and lose nothing
	@$(NEW_SEED)
	if [ -n "$${SEED:-}" ]; then $(GO) test -v -count=1 -timeout 0 -run '^TestRegions$$' ./server/regionsim; exit; fi
	$(call search,./server/regionsim,TestRegions,$(REGION_SCHEDULES))

.PHONY: mixed-scenarios
mixed-scenarios: ## Check the scheduler on 200 generated clusters and loads (SCHEDULES=n for another number)
	@$(NEW_SEED)
	GOGC=400 SCHEDULES=$${SCHEDULES:-200} $(GO) test -v -count=1 -timeout 0 -run '^TestMixedScenarios$$' ./scheduler/simulate

.PHONY: soak
soak: ## Disturb real processes for DURATION (such as 1h) from SEED, and check what their clients saw
	@$(NEW_SEED)
	DURATION=$(DURATION) $(GO) test -count=1 -v -timeout 0 -run TestSoak ./cmd/metasrv/e2e

# make chaos also runs datanodes that lack these fences, and expects that it
# finds lost or wrong rows. FENCES="in-sync epoch" tries both. Without the fence "epoch", that can
# take several minutes, so make fences checks it. SEED repeats a run without these datanodes.
# FIRST is the seed of a run with them.
#
# With BALANCE=, metasrv moves no regions because of their load. EXTRA_TIME=1m gives the cluster
# more time to recover. SLACK=3m also lengthens leases and elections, for an overloaded machine.
#
# With OLD="datanodes frontends", or one of the two, these nodes run the latest release, or FROM.
OLD_TSDB = $(BIN)/released/$(call commits,$(FROM))/tsdb
FENCES ?= in-sync
BALANCE ?= 1
CHAOS_TIME = $(if $(SLACK),-slack $(SLACK)) $(if $(EXTRA_TIME),-extra-time $(EXTRA_TIME))

.PHONY: chaos
chaos: build ## Disturb a whole database for DURATION (such as 1h) from SEED, and check that nothing acknowledged is lost
	@$(if $(OLD),$(MAKE) -s $(OLD_TSDB))
	$(BIN)/chaos $(BINARIES) $(OLD:%=-old-% $(OLD_TSDB)) -duration $(DURATION) -seed $(or $(SEED),$(FIRST),0) $(if $(BALANCE),-balance) $(CHAOS_TIME)
	$(if $(SEED),,$(if $(FENCES),$(MAKE) broken-datanodes))

.PHONY: chaos-replay
chaos-replay: build ## Repeat the chaos runs that once failed
	@failed=
	for list in examples/tsdb/chaos/testdata/*.faults; do $(BIN)/chaos $(BINARIES) -replay "$$list" $(CHAOS_TIME) || failed=1; done
	[ -z "$$failed" ]

define KIT_HISTORY
private='unshare --mount --propagation private'
$$private true 2> /dev/null || private=
$(GO) test -count=1 -v -timeout 0 -exec "$$private" ./internal/devtools/kithistory -run '^TestKitHistory$$' \
  -metasrv $(BIN)/metasrv -duration $(DURATION) -only '$(ONLY)'
endef

# In a private mount namespace, the disks of the datanodes are unmounted even if the test is killed.
.PHONY: kit-history
kit-history: pebble ## Check histories of examples/pebble under faults and power cuts, for DURATION from SEED (ONLY='power cut'); then release-history
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv
	$(KIT_HISTORY) -program $(BIN)/pebble
	$(if $(ONLY),,$(MAKE) release-history)

# The scenarios mostly wait, so several run at a time.
ZONES = $(GO) test -count=1 -v -timeout $(1) -parallel 4 ./internal/devtools/zones -bin $(BIN) $(TESTFLAGS)

.PHONY: zones-programs
zones-programs:
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/... ./examples/kv
	$(GO) build -C examples/tsdb -ldflags "$(EXAMPLE_SOURCE)" -o $(BIN)/ ./cmd/tsdb ./internal/keyclient

.PHONY: zones
zones: zones-programs ## Run members, datanodes and clients on hosts in three zones, on a network that fails (ONLY=Flapping; needs root or user namespaces)
	@$(call ZONES,15m) -run '$(ONLY)'

.PHONY: long-zones
long-zones: DURATION = 30m
long-zones: zones-programs ## Check that 80 ms and 1 % loss between zones cause no election, failover or suspicion for DURATION (30m)
	@$(call ZONES,0) -run '^TestDistanceAndLossDisturbNothing$$' -duration $(DURATION)

.PHONY: release-history
release-history: ## Check histories across upgrades, rollbacks and crashes of a program on the kit: a round for each minute of DURATION (ONLY=gated/engine)
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv
	for n in 1 2; do $(GO) build -ldflags "-X main.number=$$n" -o $(BIN)/disputed-$$n ./internal/devtools/disputed/datanode; done
	$(GO) test -count=1 -v -timeout 0 -parallel 6 ./internal/devtools/kithistory -run '^TestReleases$$//$(ONLY)' \
	  -metasrv $(BIN)/metasrv -disputed $(BIN)/disputed -duration $(DURATION)

# $(build-soak) builds the programs and the test into the temporary folder $$tmp. So a long run
# doesn't depend on later changes of the checkout.
define build-soak
tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT
$(GO) build -o "$$tmp/" ./cmd/metasrv ./examples/kv
$(GO) build -C examples/pebble -o "$$tmp/" .
$(GO) test -c -vet=off -o "$$tmp/test" ./internal/devtools/kithistory
endef

.PHONY: kit-soak
kit-soak: ## Check the log, memory, files and copies of examples/kv and examples/pebble on small disks, for DURATION from SEED (PROGRAMS=kv ONLY=tables)
	@$(NEW_SEED)
	private='unshare --map-root-user --mount'
	$$private mount -t tmpfs none /tmp || { echo 'skipped: THE SOAK, because this machine refuses a tmpfs in a private mount namespace'; exit; }
	$(build-soak)
	runs=()
	for program in $(or $(PROGRAMS),kv pebble); do
	  $$private "$$tmp/test" -test.v -test.run '^TestSoak$$' -small-disks -metasrv "$$tmp/metasrv" -program "$$tmp/$$program" \
	    -compare-and-set=$$([ $$program = pebble ] && echo true || echo false) -duration $(DURATION) -only '$(ONLY)' $(TESTFLAGS) \
	    > >(sed -u "s/^/$$program\t/") 2>&1 &
	  runs+=($$!)
	done
	trap 'kill "$${runs[@]}"' INT TERM
	failed=0
	for run in "$${runs[@]}"; do wait $$run || failed=1; done
	exit $$failed

.PHONY: rolling-restart
rolling-restart: ## Measure a rolling restart of examples/pebble under writes: copies, memory and the slowest write (DATA_MB=2000 MISSED_MB=150)
	@$(build-soak)
	"$$tmp/test" -test.v -test.run '^$$' -test.bench RollingRestart -test.benchtime 1x -metasrv "$$tmp/metasrv" -program "$$tmp/pebble" \
	  -data-mb $(or $(DATA_MB),2000) -missed-mb $(or $(MISSED_MB),150)

.PHONY: table-backup
table-backup: ## Measure a backup and a restore of a table of examples/pebble under writes, against a rebuild (DATA_MB=2000)
	@$(build-soak)
	$(GO) build -o "$$tmp/" ./cmd/metactl
	"$$tmp/test" -test.v -test.run '^$$' -test.bench TableBackup -test.benchtime 1x -metasrv "$$tmp/metasrv" -program "$$tmp/pebble" \
	  -metactl "$$tmp/metactl" -data-mb $(or $(DATA_MB),2000)

MINIO ?= minio
KV_HISTORY = $(GO) test -count=1 -v -timeout 30m ./internal/devtools/kithistory -metasrv $(BIN)/metasrv -program $(BIN)/kv -compare-and-set=false
SHARED_STORAGE = $(KV_HISTORY) -minio $(MINIO)

.PHONY: shared-storage
shared-storage: ## Check histories of examples/kv on an S3 server, and the times of a failover and a drain (needs MINIO; EXTRA_TIME=1m on a busy machine)
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv ./examples/kv
	$(SHARED_STORAGE) -run '^TestSharedStorage$$' $(if $(EXTRA_TIME),-extra-time $(EXTRA_TIME))

.PHONY: node-faults
node-faults: ## Time the failover of datanodes that send heartbeats but can't serve (needs strace), then run full load for DURATION
	$(GO) test -C examples/tsdb ./internal/nodefault -count=1 -v -vet=off -timeout 0 -measure -load $(DURATION)

.PHONY: model
model: ## Check the model of a region's replication, and its planted faults (needs spin; BOUNDS='WRITES=3 READS=1' runs one other search)
	@command -v spin > /dev/null || { echo 'skipped: the model of replication, because spin is not installed'; exit; }
	$(GO) test ./client/datanode/internal/leader/model -count=1 -v -timeout 0 -spin -bounds '$(BOUNDS)' $(TESTFLAGS)

##@ Check that the tests find planted faults

.PHONY: fences
fences: ## Remove each guard that keeps a region to one writer, and check that its test fails (ONLY=TEXT selects by name)
	$(GO) run ./internal/devtools/fences -only '$(ONLY)'

.PHONY: fences-sample
fences-sample: ## Run make fences for the guards that are nearest to the current change
	@$(list-changes)
	$(GO) run ./internal/devtools/fences -changed $(CHANGES)

.PHONY: broken
broken: broken-members broken-regions broken-datanodes ## Check that the fault tests catch members and datanodes that lack a guard

# Each fault of internal/devtools/broken is a folder with an overlay for the go command.
OVERLAYS = $(BIN)/overlays

.PHONY: overlays
overlays:
	@rm -rf $(OVERLAYS)
	$(GO) run ./internal/devtools/broken $(OVERLAYS)

.PHONY: vet-broken
vet-broken: overlays
	@for fault in $(OVERLAYS)/members/*; do $(GO) build -overlay $$fault/overlay.json ./raftfsm; done
	for fault in $(OVERLAYS)/datanodes/*; do $(GO) build -C examples/tsdb -overlay $$fault/overlay.json ./datanode; done

# FAULTS="clock once" selects faults.
.PHONY: broken-members
broken-members: overlays
	@$(NEW_SEED)
	failed=
	for fault in $(or $(FAULTS),$$(ls $(OVERLAYS)/members)); do
	  $(GO) test -overlay $(OVERLAYS)/members/$$fault/overlay.json -vet=off -count=1 -v -timeout 0 \
	    -run '^TestCheckerBites$$' ./cmd/metasrv/sim -broken $$fault || failed=1
	done
	[ -z "$$failed" ]

.PHONY: broken-regions
broken-regions:
	@$(NEW_SEED)
	BROKEN=1 $(GO) test -count=1 -v -vet=off -timeout 0 -run '^TestChecksDetectFaults$$' ./server/regionsim
	$(GO) run ./internal/devtools/fences -random

.PHONY: broken-datanodes
broken-datanodes: build overlays
	@for fence in $(FENCES); do
	  $(GO) build -C examples/tsdb -overlay $(OVERLAYS)/datanodes/$$fence/overlay.json -o $(BIN)/tsdb-broken ./cmd/tsdb
	  echo "datanodes without the fence $$fence must be caught"
	  faults=(-only 'pause datanode' -faults 300)
	  [ "$$fence" = epoch ] || faults=(-only 'metasrv outage' -faults 10)
	  $(BIN)/chaos $(BINARIES) -tsdb $(BIN)/tsdb-broken -broken "$$fence" "$${faults[@]}" -seed $(or $(FIRST),0) $(CHAOS_TIME)
	done

.PHONY: planted-faults
planted-faults: ## Check that each strict or shared scenario of metactl check datanode finds a fault that is planted in examples/kv
	$(GO) test -count=1 -v -run PlantedFaults ./internal/conformance -strict
	$(GO) test -count=1 -v -timeout 30m -parallel 3 -run PlantedFaults ./internal/conformance -shared

##@ Test the examples and the deployments

# The example database keeps up to 71 MiB of log.
.PHONY: conformance
conformance: programs ## Run metactl check datanode on examples/kv, examples/pebble and examples/tsdb
	@check() {
	  $(BIN)/metactl check datanode --strict -- \
	    $(BIN)/$$1 -id {id} -addr {addr} -dir {dir} -metasrv {metasrv} -max-log-bytes 8000000 serve | sed "s/^/$$1\t/"
	}
	check kv & kv=$$!
	check pebble & pebble=$$!
	{ $(BIN)/metactl check datanode --shared -- \
	  $(BIN)/kv -id {id} -addr {addr} -store {store} -metasrv {metasrv} serve | sed 's/^/shared\t/'; } & shared=$$!
	failed=0
	$(BIN)/metactl check datanode --strict --log-mib 80 -- \
	  $(BIN)/tsdb datanode --node-id {id} --listen {addr} --data-dir {dir} --metasrv {metasrv} | sed 's/^/tsdb\t/' || failed=1
	wait $$pebble || failed=1
	wait $$shared || failed=1
	wait $$kv && exit $$failed

# The .proto files are those that the manual names. ONLY=creation,failover selects scenarios.
.PHONY: python
python: build ## Run metactl check datanode on examples/python (needs PYTHON with grpcio and protobuf, protoc, and grpc_python_plugin)
	@export PYTHONPATH=$(BIN)/python && rm -rf $(BIN)/python && mkdir -p $$PYTHONPATH
	protoc -I proto --plugin=protoc-gen-grpc="$$(command -v grpc_python_plugin)" --python_out=$$PYTHONPATH --grpc_out=$$PYTHONPATH \
	  $$(sed -n '/grpc_tools.protoc/{n;p;}' docs/datanode-protocol.md)
	$(BIN)/metactl check datanode --strict $(if $(ONLY),--only $(ONLY)) -- $(or $(PYTHON),python3) examples/python/datanode.py {id} {addr} {dir} {metasrv}

.PHONY: sql-compare
sql-compare: $(BIN)/released/$(call commits,0.2.0)/tsdb ## Compare the example database's SQL answers with MariaDB's and a release's (needs mariadb-server; ONLY=regexp)
	@$(NEW_SEED)
	$(GO) test -C examples/tsdb ./frontend -count=1 -v -timeout 1h -tags enginetest -run '^TestAgainst(MariaDB|EngineTests)' -mariadb -release $< -only "$${ONLY:-}"

.PHONY: sql-record
sql-record: ## Record the answers that make simulations compares with (needs mariadb-server, and MYSQLD=path of MySQL 8.4)
	$(GO) test -C examples/tsdb ./frontend -count=1 -tags enginetest -run '^TestRecordAnswers' -record "$${MYSQLD:?name the mysqld of MySQL 8.4}"

.PHONY: prometheus
prometheus: ## Let Prometheus write to the example database for DURATION (5m) under faults, and compare all samples (needs prometheus, or PROMETHEUS=/path)
	@$(GO) build -o $(BIN)/ ./cmd/metasrv
	$(GO) build -C examples/tsdb -o $(BIN)/ ./cmd/tsdb
	$(GO) test -C examples/tsdb ./prometheustest -count=1 -v -vet=off -timeout 0 -bin $(BIN) -prometheus '$(or $(PROMETHEUS),prometheus)' \
	  $(if $(filter-out file,$(origin DURATION)),-duration $(DURATION))

# remove_all_sd leaves out most of service discovery, which takes long to build.
.PHONY: alerts
alerts: ## Test the alerts and the queries of the dashboard, also on the metrics of members with faults
	$(GO) build -C tools/prometheus -tags remove_all_sd -o $(BIN)/promtool github.com/prometheus/prometheus/cmd/promtool
	$(BIN)/promtool check rules --lint=all --lint-fatal deploy/prometheus/metasrv.rules.yaml
	$(BIN)/promtool test rules deploy/prometheus/metasrv.test.yaml
	PROMTOOL=$(BIN)/promtool $(GO) test -count=1 -v -parallel 8 -run TestAlerts ./cmd/metasrv/e2e

# The manifests are decoded into the types of Kubernetes, and their members run as processes.
.PHONY: kubernetes
kubernetes: ## Check the Helm chart (needs helm) and the manifests, and run the manifests' members on this machine
	@command -v helm > /dev/null || echo 'skipped: the tests of the chart, because helm is not installed'
	$(GO) build -o $(BIN)/ ./cmd/...
	BIN=$(BIN) $(GO) test -C tools/kubernetes -count=1 ./...

# For another cluster than kind, LOAD_IMAGE is a command that takes NAME:TAG and programs, and gives
# the cluster an image with them on its PATH. WRAPPER is a command that runs kubectl and helm.
E2E_IMAGE ?= metasrv-e2e:local

.PHONY: kubernetes-e2e
kubernetes-e2e: ## Test the chart and the controller under writes, in new namespaces of the cluster CONTEXT (such as kind-test)
	@[ -n '$(CONTEXT)' ] || { echo 'name the context of a test cluster: make kubernetes-e2e CONTEXT=kind-test' >&2; exit 2; }
	[[ -n '$(LOAD_IMAGE)' || '$(CONTEXT)' == kind-* ]] || { echo '$(CONTEXT) is no cluster of kind, so set LOAD_IMAGE: see CONTRIBUTING.md' >&2; exit 2; }
	$(if $(LOAD_IMAGE),,export CGO_ENABLED=0)
	$(MAKE) build controller
	$(GO) build -C tools/kubernetes -o $(BIN)/ ./e2e/writer
	$(GO) build -o $(BIN)/ ./examples/kv
	load='$(or $(LOAD_IMAGE),tools/kubernetes/e2e/load-into-kind $(CONTEXT:kind-%=%))'
	$$load $(E2E_IMAGE) $(BIN)/{metasrv,metactl,metasrv-controller,tsdb,kv,writer}
	commit=$(call commits,latest)
	released=$(BIN)/released/$$commit/kubernetes
	if tools/released available $$commit; then
		GO='$(GO)' tools/released build $$commit $$released cmd/metasrv cmd/metactl deploy/controller examples/tsdb/cmd/tsdb
		mv $$released/controller $$released/metasrv-controller
		tools/released unpack $$commit:deploy/helm/metasrv $$released/chart
		$$load $(E2E_IMAGE)-released $$released/{metasrv,metactl,metasrv-controller,tsdb}
		upgrade="-released-chart $$released/chart -released-image $(E2E_IMAGE)-released"
	fi
	$(GO) test -C tools/kubernetes/e2e -v -count=1 -timeout 2h -parallel 3 -context '$(CONTEXT)' -image $(E2E_IMAGE) -wrapper '$(WRAPPER)' $${upgrade:-} $(TESTFLAGS)

##@ Compare with earlier releases

$(BIN)/released/%/kv:
	@GO='$(GO)' tools/released build $* $(@D) examples/kv

$(BIN)/released/%/tsdb:
	@GO='$(GO)' tools/released build $* $(@D) cmd/metasrv cmd/metactl examples/tsdb/cmd/tsdb

.PHONY: upgrade
upgrade: build ## Upgrade a whole database, and datanodes on shared storage, under writes from the latest release, or from those in FROM (0.2.0, a commit, or all)
	@for commit in $(call commits,$(FROM)); do
	  tools/released available "$$commit" || continue
	  old=$(BIN)/released/$$commit
	  $(MAKE) -s "$$old/tsdb"
	  $(BIN)/chaos $(BINARIES) -upgrade "$$old" -seed $(or $(SEED),$(FIRST),0) $(CHAOS_TIME)
	  tools/released has "$$commit" internal/objectlog || continue
	  $(MAKE) -s "$$old/kv"
	  $(GO) build -o $(BIN)/ ./examples/kv
	  $(KV_HISTORY) -run '^TestUpgradeOnSharedStorage$$' -released "$$old/kv" -released-metasrv "$$old/metasrv"
	done

.PHONY: mixed-history
mixed-history: FROM = all
mixed-history: ## Like kit-history, with examples/kv of this commit beside that of each release, or of those in FROM
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv ./examples/kv
	for commit in $(call commits,$(FROM)); do
	  tools/released available "$$commit" || continue
	  tools/released has "$$commit" examples/kv || continue
	  old=$(BIN)/released/$$commit/kv
	  $(MAKE) -s "$$old"
	  echo "beside the datanodes of $$commit"
	  back=$$(tools/released has "$$commit" client/datanode/internal/sharedlog > /dev/null && echo true || echo false)
	  $(KIT_HISTORY) -program $(BIN)/kv -released "$$old" -goes-back=$$back -compare-and-set=false
	done

.PHONY: api
api: ## Compare the exported Go API with the releases: no change may be incompatible
	@tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT
	$(GO) test -C tools/api .
	for commit in $(RELEASED) $$(git describe --tags --abbrev=0 --match 'v[0-9]*' 2>/dev/null); do
	  tools/released available "$$commit" || continue
	  tools/released unpack "$$commit" "$$tmp/$$commit"
	done
	[ -z "$$(ls "$$tmp")" ] || $(GO) run -C tools/api . $(CURDIR) "$$tmp"/*

# .ci/changed says where the current change begins.
.PHONY: proto-breaking
proto-breaking: ## Compare the protocol with the releases and with BASE: nothing that is promised may change
	@base=$$(.ci/changed --base)
	tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT
	for commit in $(RELEASED) $$(git describe --tags --abbrev=0 --match 'v[0-9]*' 2>/dev/null) $$base; do
	  tools/released available "$$commit" || continue
	  echo "comparing the protocol with $$commit"
	  tools/released unpack "$$commit:proto" "$$tmp/$$commit"
	  (cd proto && $(BUF) breaking --against "$$tmp/$$commit")
	done

##@ Measure

# What `make bench-etcd` measures: see docs/performance.md.
ROUNDS ?= 2
CLIENTS ?= 1,64,256
KILLS ?= 20
TABLES ?= 100000
CORES ?= 0
ONLY ?=

.PHONY: bench-tools
bench-tools:
	$(GO) build -o $(BIN)/ ./cmd/...
	cd bench && $(GO) build -o $(BIN)/ . && $(GO) build -modfile=etcd.mod -o $(BIN)/etcd go.etcd.io/etcd/server/v3

BENCH = $(BIN)/bench -metasrv $(BIN)/metasrv -metactl $(BIN)/metactl -etcd $(BIN)/etcd

.PHONY: bench-etcd
bench-etcd: bench-tools ## Compare with etcd (DURATION=60s ROUNDS=2 CLIENTS=1,64,256 KILLS=20 TABLES=100000 CORES=0.5 ONLY=put,range)
	$(BENCH) -duration $(DURATION) -rounds $(ROUNDS) -clients $(CLIENTS) -kills $(KILLS) -tables $(TABLES) -cores $(CORES) -only '$(ONLY)'

# KIT_FLAGS has further flags, such as -large-mb 200. bin/bench kit -help lists them.
.PHONY: bench-kit
bench-kit: DURATION = 10s
bench-kit: ROUNDS = 3
bench-kit: bench-tools pebble ## Compare the kit with etcd and dragonboat (DURATION=10s ROUNDS=3 CLIENTS=1,64,256 ONLY=put,dragonboat,regions,cost,large,wide,limits)
	$(GO) build -o $(BIN)/ ./examples/kv
	$(GO) build -C bench -o $(BIN)/dragonmap ./internal/dragonmap/node
	$(BIN)/bench kit -metasrv $(BIN)/metasrv -etcd $(BIN)/etcd -program $(BIN)/pebble -kv $(BIN)/kv -dragonmap $(BIN)/dragonmap \
	  -duration $(DURATION) -rounds $(ROUNDS) -clients $(CLIENTS) -only '$(ONLY)' $(KIT_FLAGS)

# BUILD is a folder with metasrv and kv of another build. The client library is always this tree's.
.PHONY: bench-zones
bench-zones: DURATION = 2s
bench-zones: ROUNDS = 5
bench-zones: RTT = 2ms,30ms,80ms
bench-zones: bench-tools ## Print latencies between three zones beside etcd's (RTT=2ms,30ms,80ms ONLY=put-1,vanish DURATION=2s ROUNDS=5 BUILD=folder)
	$(GO) build -o $(BIN)/ ./examples/kv
	$(BIN)/bench zones -bin $(or $(BUILD),$(BIN)) -etcd $(BIN)/etcd -round-trips $(RTT) -duration $(DURATION) -rounds $(ROUNDS) -only '$(ONLY)'

.PHONY: bench-shared-storage
bench-shared-storage: ## Measure the latency of a write on an S3 server, and its requests to the store (needs MINIO)
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv ./examples/kv
	$(SHARED_STORAGE) -run '^$$' -bench SharedWrite -benchtime 1x -count $(ROUNDS)

.PHONY: bench-shared-cost
bench-shared-cost: ## Measure the monthly price of 1,000 writes a second on shared storage, and a failover with batching (half an hour; DURATION for each price)
	@$(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/metasrv ./examples/kv
	$(KV_HISTORY) -timeout 0 -run '^$$' -bench '$(or $(ONLY),SharedCost|BatchedFailover)' -benchtime 1x -cost-time $(if $(filter file,$(origin DURATION)),10m,$(DURATION))

.PHONY: bench-quick
bench-quick: bench-tools ## Show in a minute or two that the comparison works; its results mean nothing
	$(BENCH) -quick -only '$(ONLY)'

.PHONY: bench-go
bench-go: ## Run each benchmark of Go once, to show that it works
	@$(call each-module,$(GO) test -p 1 -timeout 45m -run '^$$' -bench . -benchtime 1x $(PACKAGES))

.PHONY: table-limits
table-limits: DURATION = 10s
table-limits: ROUNDS = 3
table-limits: pebble ## Check on an idle machine that a table gets its limit, and spares its neighbour (DURATION=10s ROUNDS=3)
	$(GO) build -o $(BIN)/ ./cmd/metasrv
	cd bench && $(GO) build -o $(BIN)/ .
	$(BIN)/bench kit -metasrv $(BIN)/metasrv -program $(BIN)/pebble -duration $(DURATION) -rounds $(ROUNDS) -only limits

.PHONY: chaos-times
chaos-times: build ## Measure how long 500 regions of a killed datanode can't be written, and what a restart or drain costs clients
	@$(BIN)/chaos $(BINARIES) -times

.PHONY: tsdb-load
tsdb-load: build ## Measure how many rows and queries a second the example database does for more and more clients
	@$(BIN)/chaos $(BINARIES) -load

# OLD_DATANODE=bin/released/COMMIT/tsdb checks the answers with datanodes that make upgrade has built.
.PHONY: tsdb-query
tsdb-query: ## Measure queries over a million rows in the example database and in MariaDB (needs mariadb-server)
	@$(GO) build -o $(BIN)/ ./cmd/metasrv
	$(GO) build -C examples/tsdb -o $(BIN)/ ./cmd/tsdb ./querybench
	$(BIN)/querybench -metasrv $(BIN)/metasrv -tsdb $(BIN)/tsdb -old-datanode '$(OLD_DATANODE)'

.PHONY: tsdb-ingest
tsdb-ingest: ## Measure what a sample of Prometheus costs in the example database (INGEST_FLAGS='-hosts 10 -scrapes 40')
	@$(GO) build -o $(BIN)/ ./cmd/metasrv
	$(GO) build -C examples/tsdb -o $(BIN)/ ./cmd/tsdb ./internal/ingestbench
	for samples in 2000 500; do $(BIN)/ingestbench -metasrv $(BIN)/metasrv -tsdb $(BIN)/tsdb -samples $$samples $(INGEST_FLAGS); done

##@ Package and release

# $(call list-libraries,module,programs) prints the input of internal/devtools/notices.
list-libraries = CGO_ENABLED=0 GOOS=linux $(GO) list -C $(1) -deps -json=Dir,ImportPath,Module,EmbedFiles $(2)

.PHONY: licences
licences: ## Write the licences of metasrv and of the libraries in its programs to bin/licences
	mkdir -p $(BIN)/licences
	cp LICENSE $(BIN)/licences/
	$(call list-libraries,.,./cmd/metasrv ./cmd/metactl) |
	  GOOS= GOARCH= $(GO) run ./internal/devtools/notices > $(BIN)/licences/THIRD-PARTY-NOTICES

# Programs that run on every Linux, also where there is no other file.
.PHONY: static
static: licences ## Build bin/static/metasrv and bin/static/metactl, which need no libraries
	CGO_ENABLED=0 GOOS=linux $(GO) build -trimpath -ldflags "-s -w $(SOURCE)" -o $(BIN)/static/ ./cmd/...

# The folder has the layout of /usr/share. Without variables such as METACTL_ENDPOINTS, the defaults
# in the manual are those of the programs.
SHARE ?= $(BIN)/share

.PHONY: man
man: ## Write manual pages, and completion for bash, zsh and fish, to bin/share
	GOOS= GOARCH= $(GO) build -ldflags "$(SOURCE)" -o $(BIN)/ ./cmd/...
	mkdir -p $(SHARE)/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
	for program in metasrv metactl; do
	  rm -f $(SHARE)/man/man1/$$program{,-*}.1 # also pages of commands that are gone
	  env -i $(BIN)/$$program man $(SHARE)/man/man1
	  $(BIN)/$$program completion bash > $(SHARE)/bash-completion/completions/$$program
	  $(BIN)/$$program completion zsh > $(SHARE)/zsh/site-functions/_$$program
	  $(BIN)/$$program completion fish > $(SHARE)/fish/vendor_completions.d/$$program.fish
	done

# The version of the packages, unless VERSION is set: the tag of this commit, such as v1.2.3. A commit
# without a tag has the release number, its time and its name, so that later commits have higher versions.
# Until the number is tagged, it ends with -dev, which sorts before the release.
NUMBER = $(shell sed -n 's/^const Number = "\(.*\)"$$/\1/p' internal/release/release.go)
PACKAGED = $(shell git describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null || \
	echo "$$(git tag --list v$(NUMBER) 2>/dev/null | grep . || echo v$(firstword $(subst -, ,$(NUMBER)))-dev)+git$$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd.%h 2>/dev/null)")
NFPM := $(GO) tool -modfile=$(CURDIR)/tools/packages/go.mod -n nfpm

# GOARCH=arm64 builds them for another processor. The same commit gives the same files.
.PHONY: packages
packages: static man ## Build a deb and an rpm in bin/packages
	@rm -rf $(BIN)/packages && mkdir -p $(BIN)/packages
	export VERSION='$(or $(VERSION),$(PACKAGED))' GOARCH=$$($(GO) env GOARCH) SOURCE_DATE_EPOCH=$$(git log -1 --format=%ct 2>/dev/null || date +%s)
	nfpm=$$(GOOS= GOARCH= $(NFPM)) # the path of nfpm, built for this machine
	for kind in deb rpm; do
	  "$$nfpm" package --config deploy/packages/nfpm.yaml --packager $$kind --target $(BIN)/packages/
	done

.PHONY: check-packages
check-packages: packages ## Install, use, upgrade and remove the packages in a clean Debian (needs root)
	deploy/packages/check

IMAGE ?= metasrv

# Only the image has the controller, so its notices differ from those of the packages.
.PHONY: image-licences
image-licences:
	mkdir -p $(BIN)/image-licences
	cp LICENSE $(BIN)/image-licences/
	{ $(call list-libraries,.,./cmd/metasrv ./cmd/metactl) && $(call list-libraries,deploy/controller,.); } |
	  GOOS= GOARCH= $(GO) run ./internal/devtools/notices > $(BIN)/image-licences/THIRD-PARTY-NOTICES

.PHONY: image-files
image-files: static image-licences
	CGO_ENABLED=0 GOOS=linux $(GO) build -C deploy/controller -trimpath -ldflags "-s -w $(SOURCE)" -o $(BIN)/static/metasrv-controller .

.PHONY: image
image: image-files ## Build the container image IMAGE (metasrv) with docker or podman, or else with buildah as bin/image.tar
	@export BIN=$(BIN)
	for engine in docker podman; do
	  if $$engine info > /dev/null 2>&1; then
	    $$engine build --file deploy/docker/Dockerfile --tag '$(IMAGE)' .
	    exec deploy/docker/check
	  fi
	done
	deploy/docker/buildah '$(IMAGE)' $(BIN)/image.tar

EXAMPLE_IMAGE ?= metasrv-tsdb:dev

.PHONY: example-image
example-image: ## Build the image EXAMPLE_IMAGE (metasrv-tsdb:dev) of the example database, with docker, podman or buildah
	@files=$(BIN)/example-image
	CGO_ENABLED=0 GOOS=linux $(GO) build -C examples/tsdb -trimpath -ldflags "-s -w $(EXAMPLE_SOURCE)" -o $$files/ ./cmd/tsdb
	cp LICENSE $$files/
	$(call list-libraries,examples/tsdb,./cmd/tsdb) | GOOS= GOARCH= $(GO) run ./internal/devtools/notices > $$files/THIRD-PARTY-NOTICES
	for engine in docker podman buildah; do
	  if $$engine info > /dev/null 2>&1; then exec $$engine build --file deploy/docker/example.Dockerfile --tag '$(EXAMPLE_IMAGE)' $$files; fi
	done
	echo 'this needs docker, podman or buildah' >&2; exit 1

.PHONY: dist
dist: ## Build what a release publishes in bin/dist: programs and packages for Linux on amd64 and arm64
	@rm -rf $(BIN)/dist && mkdir -p $(BIN)/dist
	for arch in amd64 arm64; do
	  GOARCH=$$arch $(MAKE) packages
	  cp $(BIN)/packages/* $(BIN)/dist/
	  tar -czf '$(BIN)/dist/metasrv-$(or $(VERSION),$(PACKAGED))'-linux-$$arch.tar.gz -C $(BIN)/licences LICENSE THIRD-PARTY-NOTICES -C $(BIN)/static metasrv metactl
	done
	cd $(BIN)/dist && sha256sum -- * > SHA256SUMS

.PHONY: check-install
check-install: ## Install the current commit with go install, as after a release, and run it
	$(GO) test -C tools/release -count=1 -v .

.PHONY: release
release: ## Tag the current commit as VERSION (such as v0.5.0) of metasrv and of tsdb; nothing is pushed
	@$(GO) build -C tools/release -o $(BIN)/release .
	$(BIN)/release "$(VERSION)"

.PHONY: released
released: ## Write the descriptors of the released protocols, with which tests compare commands
	@tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT
	for commit in $(RELEASED); do
	  tools/released unpack "$$commit:proto" "$$tmp/$$commit"
	  (cd proto && $(BUF) build "$$tmp/$$commit" --path "$$tmp/$$commit/metasrv/storage" --exclude-source-info --as-file-descriptor-set \
	    --output "$(CURDIR)/internal/devtools/released/$$commit.binpb")
	done
