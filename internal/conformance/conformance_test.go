package conformance

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func scenarioNamed(all []Scenario, name string) Scenario {
	return all[slices.IndexFunc(all, func(s Scenario) bool { return s.Name == name })]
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
		_, err := scenarioNamed(Scenarios(), "creation").Run(t.Context(), Config{Command: []string{"sh", "-c", script}, Dir: t.TempDir(), Timeout: c.timeout})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestRulesAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/datanode-protocol.md")
	for _, rule := range []Rule{API, Heartbeat, Identity, Instruction, Route, Lease, Epoch, InSync, CatchUp, Durability, KeepData, Describe, Store, Fence, Purge} {
		if !strings.Contains(string(page), "\n### "+string(rule)+"\n") {
			t.Errorf("the page lacks the rule %s: %v", rule, err)
		}
	}
}

func TestProgramGetsNoneOfTheCallersAWSSettings(t *testing.T) {
	store := &objectStore{url: "http://127.0.0.1:1"}
	env := store.environment([]string{"PATH=/bin", "AWS_PROFILE=mine", "AWS_ENDPOINT_URL_S3=mine", "AWS_SESSION_TOKEN=mine"}, 2)
	if strings.Contains(strings.Join(env, " "), "mine") || !slices.Contains(env, "PATH=/bin") || !slices.Contains(env, "AWS_ENDPOINT_URL="+store.url) {
		t.Errorf("the environment is %q", env)
	}
}
