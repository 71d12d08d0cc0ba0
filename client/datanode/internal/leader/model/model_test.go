package model

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var customBounds = flag.String("bounds", "", "search only with these `bounds`, such as 'WRITES=3 READS=1'")

// A search explores all states within its bounds. It must reach the given events.
type search struct {
	name, bounds, reaches string
}

var searches = []search{
	{"elections", "EPOCHS=3 CHANGES=0 READS=1", "WriteWithoutLease ReadWithoutLease"},
	{"minimum", "FIRST_IN_SYNC=2 MIN_IN_SYNC=2", "Join WriteWithoutLease"},
	{"eligible", "FIRST_IN_SYNC=2 MIN_IN_SYNC=2 ELIGIBLE=1 WRITES=1 READS=1", "EligibleElection Join EndRead"},
	{"eligible-forks", "REPLICAS=2 MIN_IN_SYNC=2 ELIGIBLE=1 WRITES=1 EPOCHS=3 RESTARTS=1 FORKS=1", "EligibleElection Fork"},
	{"changes", "WRITES=1 EPOCHS=1 CHANGES=2 RESTARTS=1", "Join OvertakenResult Restart"},
	{"restarts", "REPLICAS=2 WRITES=1 CHANGES=2 RESTARTS=1 READS=1", "Join ReadWithoutLease Restart"},
	{"unclean", "REPLICAS=2 READS=1 UNCLEAN=1", "UncleanElection EndRead"},
	{"old-disk", "CHANGES=0 FORKS=1 SETBACKS=1 LATE_IMAGE=1", "Fork SavedWrite Resignation VerifiedByFollowing VerifiedByComparison"},
	{"old-disk-reads", "REPLICAS=2 CHANGES=0 FORKS=1 SETBACKS=1 READS=1", "SetBack ReadWithoutLease"},
	{"lost-acks", "CHANGES=0 FORKS=1 SETBACKS=1 LOST_ACKS=1", "LoseAck SavedWrite VerifiedByFollowing"},
	{"old-disk-epochs", "REPLICAS=2 EPOCHS=3 CHANGES=0 FORKS=1 SETBACKS=1 LATE_IMAGE=1", "Fork SavedWrite Resignation"},
	{"removal", "REPLICAS=2 ELECTIONS=0 RESTARTS=1 FORKS=1 SETBACKS=1 MOVES=1", "Fork SavedWrite DropReplica"},
	{"addition", "REPLICAS=2 FIRST_MEMBERS=1 ELECTIONS=0 CHANGES=3 FORKS=1 SETBACKS=1 MOVES=1", "AddReplica Join Fork SavedWrite DropReplica"},
	{"power-cut", "ELECTIONS=0 CHANGES=0 RESTARTS=1 FORKS=1 PIPELINE=1", "Restart Fork ReceiveBatchAck"},
	{"staging", "ELECTIONS=0 CHANGES=0 RESTARTS=1 FORKS=1 STAGING=1", "StageWrite SyncWrite FailWrite KeptStaged Contradict Fork"},
	{"staging-restarts", "REPLICAS=2 WRITES=3 CHANGES=0 RESTARTS=2 FORKS=1 STAGING=1", "KeptStaged Contradict Resignation Fork Elect"},
	{"staging-old-disk", "REPLICAS=2 WRITES=3 CHANGES=0 FORKS=1 SETBACKS=1 LATE_IMAGE=1 STAGING=1", "KeptStaged Contradict SavedWrite"},
	{"pipeline", "CHANGES=0 PIPELINE=1", "OvertakeBatch ReceiveBatchAck WriteWithoutLease"},
	{"pipeline-restarts", "REPLICAS=2 WRITES=1 RESTARTS=1 READS=1 PIPELINE=1", "ReceiveBatchAck Restart ReadWithoutLease"},
	{"pipeline-old-disk", "REPLICAS=2 EPOCHS=3 CHANGES=0 FORKS=1 SETBACKS=1 PIPELINE=1", "ReceiveBatchAck Fork SavedWrite VerifiedByFollowing"},
}

var reachablePattern = regexp.MustCompile(`\b(?:step|event)\(([A-Z]\w+),`)

func TestPropertiesHold(t *testing.T) {
	requireSpin(t)
	model := readFile(t, modelFile)
	if *customBounds != "" {
		search{bounds: *customBounds}.run(t, model)
		return
	}
	var reached []string
	completed := 0
	for _, s := range searches {
		t.Run(s.name, func(t *testing.T) {
			reached = append(reached, s.run(t, model)...)
			completed++
		})
	}
	if completed < len(searches) {
		return
	}
	for _, name := range submatches(reachablePattern, model) {
		if !slices.Contains(reached, name) {
			t.Errorf("no search reaches %s", name)
		}
	}
}

// run returns the steps and events that the search has reached.
func (s search) run(t *testing.T, model string) []string {
	t.Helper()
	v := newVerifier(t, model, s.bounds)
	output, violated := v.search("-Og")
	if violated {
		t.Fatalf("with %s, a property is violated:\n%s", s.bounds, strings.Join(v.counterexample("-Og"), "\n"))
	}
	reached := submatches(reachedPattern, output)
	for event := range strings.FieldsSeq(s.reaches) {
		if !slices.Contains(reached, event) {
			t.Errorf("with %s, the search doesn't reach %s", s.bounds, event)
		}
	}
	t.Logf("%s states, %.1f s of CPU time", submatches(statesPattern, output)[0], v.cpuTime.Seconds())
	return reached
}
