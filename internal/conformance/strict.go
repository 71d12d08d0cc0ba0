package conformance

import "fmt"

// DefaultLogMiB is three times the growth of the log between two snapshots of the kit. A follower
// of the kit needs a snapshot after it only with a lower MaxLogBytes.
const DefaultLogMiB = 12

// strictScenarios ask more of a program than Scenarios, whose demands are released and can't grow.
var strictScenarios = []struct {
	rule Rule
	Scenario
}{
	{API, Scenario{"overwrite", "a key is overwritten, across a handover and a restart", checkOverwrite}},
	{API, Scenario{"retry", "a write is retried after a later write to its key", checkRetry}},
	{Route, Scenario{"read-route", "reads go to followers, and have wrong routes", checkReadRoute}},
	{InSync, Scenario{"dirty-read", "a key is read while a follower lacks its write", checkDirtyRead}},
	{CatchUp, Scenario{"join", "a follower stalls while it joins the in-sync set", checkJoin}},
	{CatchUp, Scenario{"old-disk", "a leader restarts on an old copy of its folder", checkOldDisk}},
	{CatchUp, Scenario{"snapshot", "a lagging and an empty replica catch up after a long log", checkSnapshot}},
	{Identity, Scenario{"folder-lock", "a second process starts on a folder in use", checkFolderLock}},
	{Lease, Scenario{"ungranted", "leases leave out a leader", checkUngranted}},
	{Lease, Scenario{"late-lease", "leases arrive after their end", checkLateLease}},
	{Lease, Scenario{"lease-free", "a follower restarts while its leader has no lease", checkLeaseFree}},
	{API, Scenario{"history", "concurrent reads and writes are linearizable under faults", checkHistory}},
}

// StrictScenarios returns the scenarios that a strict check runs after Scenarios.
func StrictScenarios() (scenarios []Scenario) {
	for _, s := range strictScenarios {
		scenarios = append(scenarios, s.Scenario)
	}
	return scenarios
}

// Gap is a part of a rule that a check doesn't cover.
type Gap struct {
	// Rule is empty for the optional parts of the protocol.
	Rule    Rule   `json:"rule,omitempty"`
	Message string `json:"message"`
	// Scenario names the strict scenario that covers the gap, if there is one.
	Scenario string `json:"scenario,omitempty"`
}

// Gaps returns what all scenarios of the check leave unchecked.
func (c Config) Gaps() (gaps []Gap) {
	if c.Shared {
		return c.sharedGaps()
	}
	if c.Strict {
		gaps = append(gaps, Gap{Rule: CatchUp, Message: fmt.Sprintf("snapshots, if the datanode keeps %d MiB of log or more (--log-mib)", c.LogMiB)})
	} else {
		for _, s := range strictScenarios {
			gaps = append(gaps, Gap{Rule: s.rule, Message: s.Summary, Scenario: s.Name})
		}
	}
	return append(gaps,
		Gap{Rule: API, Message: "deletes, and commands that are not idempotent, such as appends"},
		Gap{Rule: Identity, Message: "requests before the first heartbeat response"},
		Gap{Rule: Instruction, Message: "open_region for a missing replica, and unknown instructions"},
		Gap{Rule: Lease, Message: "a suspended machine, and a lease that ends during a request"},
		Gap{Rule: Epoch, Message: "an instruction between the check of the epoch and the write"},
		Gap{Rule: CatchUp, Message: "reordered requests between datanodes"},
		Gap{Rule: Durability, Message: "a missing fsync, and full or damaged disks"},
		Gap{Message: "optional parts, such as schemas, splits, forks and the orderly stop"},
	)
}
