// Package conformance checks a datanode program against docs/datanode-protocol.md. Each scenario
// gets a new member and three processes of the program, all on loopback.
package conformance

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Rule is the name of a rule in docs/datanode-protocol.md.
type Rule string

// The rules that a scenario can find broken.
const (
	API         Rule = "api"
	Heartbeat   Rule = "heartbeat"
	Identity    Rule = "identity"
	Instruction Rule = "instruction"
	Route       Rule = "route"
	Lease       Rule = "lease"
	Epoch       Rule = "epoch"
	InSync      Rule = "in-sync"
	CatchUp     Rule = "catch-up"
	Durability  Rule = "durability"
	KeepData    Rule = "keep-data"
	Describe    Rule = "describe"
	Store       Rule = "store"
	Fence       Rule = "fence"
	Purge       Rule = "purge"
)

// Violation is a broken rule.
type Violation struct {
	Rule Rule
	// Observed says what the datanode did.
	Observed string
}

func (v *Violation) Error() string { return fmt.Sprintf("breaks the rule %q: %s", v.Rule, v.Observed) }

func (r Rule) broken(format string, args ...any) error {
	return &Violation{r, fmt.Sprintf(format, args...)}
}

// Scenario is one part of the check.
type Scenario struct {
	Name, Summary string
	run           func(*cluster)
}

// Scenarios returns the basic scenarios. The later ones can't pass if the first fails.
func Scenarios() []Scenario {
	return []Scenario{
		{"creation", "a table is created, written, read and dropped", checkCreation},
		{"restart", "all datanodes are killed and started again", checkRestart},
		{"follower", "a follower stalls, leaves the in-sync set, and returns", checkFollower},
		{"failover", "a leader dies with an unreplicated write, and returns", checkFailover},
		{"fencing", "a replaced leader believes that its lease lasts", checkFencing},
		{"pause", "a leader is paused until it is replaced", checkPause},
		{"outage", "metasrv is away for longer than a lease", checkOutage},
		{"empty-disk", "a leader restarts on an empty folder", checkEmptyDisk},
		{"drain", "a leader's node is drained under load", checkDrain},
		{"restore", "metasrv is restored from an old backup", checkRestore},
	}
}

// Config configures a run.
type Config struct {
	// Command starts a datanode. It has the placeholders {id}, {addr}, {dir} and {metasrv}.
	// With Shared, it also has {store}, and {dir} is optional.
	Command []string
	// Dir gets a folder for each scenario, with data and logs.
	Dir string
	// Timeout limits each wait for the datanodes.
	Timeout time.Duration
	// Strict is true if the check includes StrictScenarios.
	Strict bool
	// Shared is true for SharedScenarios.
	Shared bool
	// LogMiB is how much a scenario writes at most, so that the datanodes compact their logs.
	LogMiB int
}

// Validate returns an error if the command can't be found, or lacks a placeholder.
func (c Config) Validate() error {
	storage := "{dir}"
	if c.Shared {
		storage = "{store}"
	}
	for _, name := range []string{"{id}", "{addr}", storage, "{metasrv}"} {
		if !strings.Contains(strings.Join(c.Command, " "), name) {
			return fmt.Errorf("the command lacks %s: it needs all of {id}, {addr}, %s and {metasrv}", name, storage)
		}
	}
	if !c.Shared && strings.Contains(strings.Join(c.Command, " "), "{store}") {
		return errors.New("the command has {store}, which needs --shared")
	}
	_, err := exec.LookPath(c.Command[0])
	return err
}

// Run runs the scenario. It returns a *Violation if the program breaks a rule, and another error if
// the scenario could not run. remark describes optional behaviour that it has seen.
func (s Scenario) Run(ctx context.Context, cfg Config) (remark string, err error) {
	cfg.Dir = filepath.Join(cfg.Dir, s.Name)
	c := &cluster{Config: cfg}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	var running sync.WaitGroup
	running.Go(func() { // cluster.must ends this goroutine
		c.start()
		s.run(c)
	})
	running.Wait()
	err = context.Cause(c.ctx)
	c.fail(nil)
	for _, cleanup := range slices.Backward(c.cleanups) {
		cleanup()
	}
	return c.remark, err
}
