package model

import (
	"flag"
	"strings"
	"testing"
)

var printTraces = flag.Bool("traces", false, "print the counterexample of each planted fault")

// A fault replaces the text original, which must occur in the model exactly once, with mutated.
// The shortest counterexample within bounds must then violate property.
type fault struct {
	name              string
	original, mutated string
	bounds, property  string
}

const (
	complete     = "ElectableReplicasAreComplete"
	linearizable = "ReadsAreLinearizable"
	fenced       = "ReplacedLeaderIsFenced"
	saved        = "RemovedWritesAreSaved"
	minimum      = "MinimumHasWrite"
	logsMatch    = "LogsMatch"
	noRollback   = "RestartsSaveNothing"
)

// Small bounds keep the searches for faults short.
const (
	election = "REPLICAS=2 WRITES=1 CHANGES=0 READS=1"
	join     = "REPLICAS=2 WRITES=1 EPOCHS=1 FIRST_IN_SYNC=1 RESTARTS=1"
	eligible = "REPLICAS=2 WRITES=1 READS=1 MIN_IN_SYNC=2 ELIGIBLE=1"
	oldDisk  = "REPLICAS=2 CHANGES=0 FORKS=1 SETBACKS=1"
	staging  = "REPLICAS=2 WRITES=3 ELECTIONS=0 CHANGES=0 RESTARTS=1 FORKS=1 STAGING=1"
	removal  = "REPLICAS=2 EPOCHS=1 FORKS=1 SETBACKS=1 MOVES=1"
)

var faults = []fault{
	{
		name:     "no lease check before the acknowledgement",
		original: "C1(r, seq) && MAY_SERVE(r) && ", mutated: "C1(r, seq) && ",
		bounds: oldDisk, property: fenced,
	},
	{
		name:     "a restarted follower counts without a lease",
		original: " && C3(r)", mutated: "",
		bounds: oldDisk, property: fenced,
	},
	{
		name:     "a table with unclean failover needs no lease",
		original: " && C4)", mutated: ")",
		bounds: "REPLICAS=2 WRITES=1 FIRST_IN_SYNC=1 UNCLEAN=1", property: fenced,
	},
	{
		name:     "no check of the minimum before the acknowledgement",
		original: " && HAS_MINIMUM(r)", mutated: "",
		bounds: "REPLICAS=2 WRITES=1 EPOCHS=1 MIN_IN_SYNC=2", property: minimum,
	},
	{
		name:     "a leader commits without its eligible replicas",
		original: "((ELECTABLE(leader[r].config) | ", mutated: "((leader[r].config.inSync | ",
		bounds: eligible, property: complete,
	},
	{
		name:     "a read without a lease asks no eligible replica",
		original: "SUBSET(REQUIRED(r), read.probed)", mutated: "SUBSET(REQUIRED(r) & ~leader[r].config.eligible, read.probed)",
		bounds: eligible, property: fenced,
	},
	{
		name:     "a staged write is a part of the log at once",
		original: "disk[f].staged = process[f].offered;", mutated: "disk[f].log = disk[f].log | process[f].offered;",
		bounds: staging, property: noRollback,
	},
	{
		name:     "a comparison ignores a staged write",
		original: " || LACKS_STAGED(r, f)", mutated: "",
		bounds: staging, property: logsMatch,
	},
	{
		name:     "a comparison leaves the token valid",
		original: "(process[r].verified -> process[f].offered & ~disk[f].log : 0)", mutated: "process[f].offered",
		bounds: staging, property: logsMatch,
	},
	{
		name:     "a leader goes on after an offered write has failed",
		original: "step(FailWrite, r); stopLeading(r)", mutated: "step(FailWrite, r); leader[r].syncing = 0",
		bounds: staging, property: logsMatch,
	},
	{
		name:     "a restarted follower takes a pipelined request",
		original: " && HAS(leader[r].sameProcess, f))", mutated: ")",
		bounds: oldDisk + " PIPELINE=1", property: fenced,
	},
	{
		name:     "a request does not wait until the pipeline has drained",
		original: "    FOLLOWS(r, f) && DRAINED(r, f) ->", mutated: "    FOLLOWS(r, f) ->",
		bounds: oldDisk + " PIPELINE=1", property: saved,
	},
	{
		name:     "followers accept an older epoch",
		original: "(e > disk[f].epoch || ", mutated: "(e != disk[f].epoch || ",
		bounds: election, property: complete,
	},
	{
		name:     "an election does not wait for the lease",
		original: " && leader[regionLeader].lease != VALID", mutated: "",
		bounds: election, property: fenced,
	},
	{
		name:     "a read without a lease sends no probes",
		original: " && SUBSET(REQUIRED(r), read.probed)", mutated: "",
		bounds: election, property: fenced,
	},
	{
		name:     "a read does not wait for followers",
		original: " && C1(r, read.length)", mutated: "",
		bounds: election, property: complete,
	},
	{
		name:     "a read sees only committed entries of its own epoch",
		original: "read.length = COUNT(disk[r].log)", mutated: "read.length = (leader[r].committed > leader[r].inherited -> leader[r].committed : 0)",
		bounds: election, property: linearizable,
	},
	{
		name:     "writes wait for a joining follower only after the result",
		original: "(ELECTABLE(leader[r].config) | leader[r].pending)", mutated: "ELECTABLE(leader[r].config)",
		bounds: join, property: complete,
	},
	{
		name:     "the result of an earlier change ends a join",
		original: " && result.askedVersion == leader[r].config.version", mutated: "",
		bounds: "REPLICAS=2 WRITES=1 EPOCHS=1 CHANGES=2", property: complete,
	},
	{
		name:     "a restarted leader gets a lease with an old configuration",
		original: " && (GRANTED(r) || disk[r].config.version == region.version)", mutated: "",
		bounds: join, property: complete,
	},
	{
		name:     "metasrv commits the change of an earlier process",
		original: " && !request.fromOldProcess ->", mutated: " ->",
		bounds: join, property: complete,
	},
	{
		name:     "metasrv does not compare conf_version",
		original: " && request.version == region.version", mutated: "",
		bounds: "WRITES=1 EPOCHS=1 CHANGES=2", property: complete,
	},
	{
		name:     "no fork although a replica may have been removed",
		original: "!MAY_HAVE_MISSED_REMOVAL(r, leader[r].config) ->", mutated: "true ->",
		bounds: removal, property: logsMatch,
	},
	{
		name:     "no fork after an addition and a removal",
		original: "process[r].start.epoch + 2", mutated: "process[r].start.epoch + 3",
		bounds: removal + " FIRST_MEMBERS=1 CHANGES=2", property: logsMatch,
	},
	{
		name:     "the need for a fork does not outlast a restart",
		original: "process[r].startMarker = disk[r].forkMarker", mutated: "skip",
		bounds: removal + " RESTARTS=1", property: logsMatch,
	},
	{
		name:     "no saving after a fork",
		original: "saveAfter(r, i, forkLog[i])", mutated: "skip",
		bounds: oldDisk, property: saved,
	},
	{
		name:     "no saving before a drop",
		original: "saveRollback(r, region.epoch);", mutated: "",
		bounds: "REPLICAS=2 ELECTIONS=0 FORKS=1 SETBACKS=1 MOVES=1", property: saved,
	},
	{
		name:     "no saving during a comparison",
		original: "saveAfter(f, leader[r].config.epoch, disk[r].log)", mutated: "skip",
		bounds: oldDisk, property: saved,
	},
	{
		name:     "a follower is verified before it has the committed entries",
		original: " && COUNT(disk[f].log) >= leader[r].committed && COUNT(disk[f].log) >= leader[r].match[f]", mutated: "",
		bounds: oldDisk, property: saved,
	},
	{
		name:     "a follower is verified without an entry that it has acknowledged",
		original: " && COUNT(disk[f].log) >= leader[r].match[f]", mutated: "",
		bounds: "CHANGES=0 FORKS=1 SETBACKS=1 LOST_ACKS=1", property: saved,
	},
	{
		name:     "a leader without a lease verifies an old disk",
		original: "(leader[r].lease == VALID && COUNT", mutated: "(COUNT",
		bounds: "FIRST_IN_SYNC=2 CHANGES=0 FORKS=1 SETBACKS=1", property: logsMatch,
	},
	{
		name:     "a follower saves only once in an epoch",
		original: "!process[r].verified -> saveAfter", mutated: "!process[r].verified && leader[r].config.epoch > process[f].followedEpoch -> saveAfter",
		bounds: oldDisk, property: saved,
	},
	{
		name:     "a follower accepts a leader that has an older entry in its place",
		original: " && !CONTRADICTS(r, f)", mutated: "",
		bounds: oldDisk + " LATE_IMAGE=1 EPOCHS=3", property: logsMatch,
	},
	{
		name:     "a leader on an old disk does not resign",
		original: "COUNT(disk[f].log) > COUNT(disk[r].log) ->", mutated: "false ->",
		bounds: oldDisk, property: logsMatch,
	},
}

func (f fault) apply(t *testing.T, model string) string {
	t.Helper()
	if n := strings.Count(model, f.original); n != 1 {
		t.Fatalf("%s: %q occurs %d times in %s, want once", f.name, f.original, n, modelFile)
	}
	return strings.Replace(model, f.original, f.mutated, 1)
}

func TestFaultsFitTheModel(t *testing.T) {
	model := readFile(t, modelFile)
	for _, f := range faults {
		f.apply(t, model)
	}
}

func TestPlantedFaultsAreFound(t *testing.T) {
	requireSpin(t)
	if *customBounds != "" {
		t.Skip("each fault has its own bounds")
	}
	model := readFile(t, modelFile)
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			// These searches are so short that optimization would cost more than it saves.
			steps := newVerifier(t, f.apply(t, model), f.bounds).counterexample("-O0")
			trace := strings.Join(steps, "\n")
			switch {
			case steps == nil:
				t.Errorf("with %s, no property is violated", f.bounds)
			case !strings.HasSuffix(trace, "violated: "+f.property):
				t.Errorf("with %s, want a violation of %s, got:\n%s", f.bounds, f.property, trace)
			case *printTraces:
				t.Logf("with %s:\n%s", f.bounds, trace)
			}
		})
	}
}
