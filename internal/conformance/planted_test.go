package conformance

import (
	"errors"
	"flag"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/mutation"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

var (
	plantStrict = flag.Bool("strict", false, "plant the faults that only the strict scenarios find")
	plantShared = flag.Bool("shared", false, "plant the faults of the scenarios for shared storage")
)

// fault is a replacement in a file of the kit, with the scenario that finds it.
type fault struct {
	rule                             Rule
	scenario, file, original, faulty string
}

const (
	kvStore      = "../../examples/kv/store.go"
	regionKeeper = "../region_keeper.go"
	leaderRules  = "internal/leader/"
	objectLog    = "../../internal/objectlog/"
)

var basicFaults = map[string]fault{
	"ignores the lease":      {Lease, "outage", leaderRules + "lease.go", "if lease.Valid {\n\t\treturn nil", "if lease.Granted {\n\t\treturn nil"},
	"ignores the epoch":      {Epoch, "fencing", leaderRules + "replica.go", "return route.GetLeaderEpoch() > epoch", "return true"},
	"acknowledges too early": {InSync, "follower", leaderRules + "write.go", "replicationTimeout+r.grace, r.hasWrite)", "0, func(*Follower) bool { return true })"},
	"restores nothing":       {Durability, "restart", kvStore, "gobmap.Decode(r, s)", "nil"},
	"drops in quarantine": {
		KeepData, "restore", "report.go",
		"return client.ReplicaDescription{Table: s.Table, Config: s.Config}", "m.cfg.Store.Drop(m.ctx, s)",
	},
}

var strictFaults = map[string]fault{
	"repeats retries":            {API, "retry", "internal/writeids/table.go", "return found", "return found && false"},
	"dirty reads":                {InSync, "dirty-read", "read.go", "read(acknowledged)", "read(m.state(l.region.id).LogEnd)"},
	"skips joining followers":    {CatchUp, "join", leaderRules + "follower.go", "f.config.GetInSync() || f.joining }", "f.config.GetInSync() }"},
	"leads on an old disk":       {CatchUp, "old-disk", leaderRules + "follower.go", "case end > r.LogEnd:", "case false:"},
	"trusts restarted followers": {Lease, "lease-free", leaderRules + "lease.go", "f.incarnation != f.trustedIncarnation || ", ""},
	"no folder lock":             {Identity, "folder-lock", "folder.go", "syscall.LOCK_EX", "syscall.LOCK_SH"},
	"ignores ungranted":          {Lease, "ungranted", regionKeeper, " || without[replicaKey{l.region, l.replica}]", ""},
	"lease from receipt":         {Lease, "late-lease", regionKeeper, "int64(t.sentAt + lease)", "now + int64(lease)"},
	"ignores overwrites":         {API, "overwrite", kvStore, "} else {", "} else if s[key] == nil {"},
	"loses some writes":          {API, "history", kvStore, "} else {", "} else if s[key] == nil || value[len(value)-1] != '7' {"},
	"follower reads": {
		Route, "read-route", "read.go", "Position) error) error {\n",
		"Position) error) error {\nif s, err := m.Lookup(route); err == nil && !s.Leads() && s.Epoch == route.GetLeaderEpoch() { return read(s.LogEnd) }\n",
	},
	// The early snapshots are right, so only a transfer shows the fault before the last restart.
	"empty snapshots": {
		CatchUp, "snapshot", kvStore, "return gobmap.Encode(w, s)",
		"for _, v := range s { if len(v) > 100 { s = store{} } }; return gobmap.Encode(w, s)",
	},
}

var sharedFaults = map[string]fault{
	"ignores the route's epoch": {Route, "creation", "shared/request.go", "case epoch != o.epoch.Load() || ", "case "},
	"restores nothing":          {Durability, "wipe", kvStore, "gobmap.Decode(r, s)", "nil"},
	"ignores the lease":         {Lease, "outage", "shared/opening.go", "epoch).Valid", "epoch).Granted"},
	"collects fences":           {Fence, "late-put", objectLog + "checkpoint.go", " && o.Size != fenceBytes", ""},
	"collects later manifests": {
		Fence, "late-delete", objectLog + "checkpoint.go", "(manifestFolder, o.Key); ok && position < durable", "(manifestFolder, o.Key); ok && position != durable",
	},
	"trusts a freed number": {Fence, "late-opener", objectLog + "open.go", " && latest <= l.end && latest < f.firstFence", ""},
	"ignores broken connections": {
		Durability, "lost-put", "shared/s3/s3.go", "case status == http.StatusPreconditionFailed:", "case status == 0:\nreturn nil\ncase status == http.StatusPreconditionFailed:",
	},
	"creates missing regions": {
		Store, "lost-region", "replicated/shared_engine.go", "r.log, err = follower.Open(", "_ = e.Create(ctx, info)\nr.log, err = follower.Open(",
	},
	"one id for all stores": {Store, "other-store", "shared/join.go", "1+mathrand.Int64N(", "1+0*mathrand.Int64N("},
	"trusts its store":      {Store, "bad-store", "shared/join.go", "for len(steps) > 0 {", "for steps = slices.Delete(steps, 1, 3); len(steps) > 0; {"},
	"deletes on a drop": {
		KeepData, "move", "shared/instruct.go", "\tn.dropOpening(o)\n",
		"n.dropOpening(o)\n_ = n.catalog.deleteTable(context.Background(), tableInfo(o.info.Cluster, o.info.Region.Table()))\n",
	},
	"no tombstone":   {Purge, "purge", "shared/task.go", "n.catalog.addTombstone(ctx, table)", "ctx.Err()"},
	"no definitions": {Describe, "restore", "shared/catalog.go", "if stored.key == key {", "if stored.key != key {"},
}

func (f fault) writeOverlay(t *testing.T) string {
	t.Helper()
	edit := mutation.Edit{File: filepath.Join("../../client/datanode", f.file), Original: f.original, Mutated: f.faulty}
	overlay, err := mutation.WriteOverlay(t.TempDir(), edit)
	if err != nil {
		t.Fatal(err)
	}
	return overlay
}

// buildKV builds examples/kv with the fault, and returns its command.
func (f fault) buildKV(t *testing.T) []string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "kv")
	build := exec.CommandContext(t.Context(), "go", "build", "-overlay", f.writeOverlay(t), "-ldflags=-s -w", "-o", program, "../../examples/kv")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	storage := "-dir {dir}"
	if *plantShared {
		storage = "-store {store}"
	}
	return append([]string{program}, strings.Fields("-id {id} -addr {addr} -metasrv {metasrv} -max-log-bytes 8000000 "+storage+" serve")...)
}

// make conformance shows that the examples pass without these faults.
func TestPlantedFaultsBreakTheirRules(t *testing.T) {
	suite.SlowE2E(t)
	faults, scenarios := basicFaults, Scenarios()
	if *plantShared {
		faults, scenarios = sharedFaults, SharedScenarios()
	} else if *plantStrict {
		faults, scenarios = strictFaults, StrictScenarios()
	}
	for name, f := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{Command: f.buildKV(t), Dir: t.TempDir(), Timeout: time.Minute, LogMiB: DefaultLogMiB, Shared: *plantShared}
			_, err := scenarioNamed(scenarios, f.scenario).Run(t.Context(), cfg)
			if v, ok := errors.AsType[*Violation](err); !ok || v.Rule != f.rule {
				t.Errorf("want the rule %q", f.rule)
			}
			t.Log(err)
		})
	}
}

// Only make slow-e2e builds these faults. This test notices at once if their code has moved.
func TestBasicFaultsFitTheKit(t *testing.T) {
	for _, f := range basicFaults {
		f.writeOverlay(t)
	}
}

// Only make planted-faults builds these faults. This test notices at once if their code has moved.
func TestEachStrictScenarioHasAFault(t *testing.T) {
	rules := map[string]Rule{}
	for _, f := range strictFaults {
		f.writeOverlay(t)
		rules[f.scenario] = f.rule
	}
	for _, s := range strictScenarios {
		if rules[s.Name] != s.rule {
			t.Errorf("no fault breaks the rule %q in the scenario %s", s.rule, s.Name)
		}
	}
}

func TestEachSharedScenarioHasAFault(t *testing.T) {
	planted := map[string]bool{}
	for _, f := range sharedFaults {
		f.writeOverlay(t)
		planted[f.scenario] = true
	}
	for _, s := range SharedScenarios() {
		if !planted[s.Name] {
			t.Errorf("no fault fails the scenario %s", s.Name)
		}
	}
}
