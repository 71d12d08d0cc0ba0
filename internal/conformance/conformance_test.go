package conformance

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/mutation"
	"github.com/metasrv/metasrv/internal/suite"
)

func scenarioNamed(name string) Scenario {
	return Scenarios()[slices.IndexFunc(Scenarios(), func(s Scenario) bool { return s.Name == name })]
}

// buildFaultyKV builds examples/kv with one replacement in a file of the kit.
func buildFaultyKV(t *testing.T, file, original, faulty string) (program string) {
	t.Helper()
	dir := t.TempDir()
	overlay, err := mutation.WriteOverlay(dir, filepath.Join("../../client/datanode", file), original, faulty)
	if err != nil {
		t.Fatal(err)
	}
	program = filepath.Join(dir, "kv")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-overlay", overlay, "-ldflags=-s -w", "-o", program, "../../examples/kv").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return program
}

// make conformance shows that the examples pass without these faults.
func TestPlantedFaultsBreakTheirRules(t *testing.T) {
	suite.E2E(t)
	for name, c := range map[string]struct {
		rule                             Rule
		scenario, file, original, faulty string
	}{
		"ignores the lease":      {Lease, "outage", "leadership.go", "if lease.Valid {\n\t\treturn nil", "if lease.Granted {\n\t\treturn nil"},
		"ignores the epoch":      {Epoch, "fencing", "write.go", "case epoch < state.Epoch || ", "case "},
		"acknowledges too early": {InSync, "follower", "write.go", "replicationTimeout+grace, hasLast,", "0, func(*Follower) bool { return true },"},
		"restores nothing":       {Durability, "restart", "../../examples/kv/store.go", "gob.NewDecoder(r).Decode(&s)", "nil"},
		"drops in quarantine":    {KeepData, "restore", "report.go", "return client.ReplicaDescription{Table: s.Table, Config: s.Config}", "m.cfg.Store.Drop(m.ctx, s)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			command := append([]string{buildFaultyKV(t, c.file, c.original, c.faulty)}, strings.Fields("-id {id} -addr {addr} -dir {dir} -metasrv {metasrv} serve")...)
			_, err := scenarioNamed(c.scenario).Run(t.Context(), Config{Command: command, Dir: t.TempDir(), Timeout: time.Minute})
			if v, ok := errors.AsType[*Violation](err); !ok || v.Rule != c.rule {
				t.Errorf("want the rule %q", c.rule)
			}
			t.Log(err)
		})
	}
}

func TestProgramsThatAreNoDatanodes(t *testing.T) {
	suite.E2E(t)
	for script, c := range map[string]struct {
		timeout time.Duration
		want    string
	}{
		"echo no such flag >&2; exit 2": {time.Minute, "no such flag"},
		"sleep 600":                     {time.Second, `breaks the rule "heartbeat"`},
	} {
		_, err := scenarioNamed("creation").Run(t.Context(), Config{Command: []string{"sh", "-c", script}, Dir: t.TempDir(), Timeout: c.timeout})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestRulesAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/datanode-protocol.md")
	for _, rule := range []Rule{API, Heartbeat, Identity, Instruction, Route, Lease, Epoch, InSync, CatchUp, Durability, KeepData, Describe} {
		if !strings.Contains(string(page), "\n### "+string(rule)+"\n") {
			t.Errorf("the page lacks the rule %s: %v", rule, err)
		}
	}
}
