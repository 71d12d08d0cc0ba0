package main

import "strings"

// leaderRules is the folder of the rules of a region leader.
const leaderRules = "client/datanode/internal/leader/"

// rareLeaderChecks need orders of events that the random schedules rarely find.
var rareLeaderChecks = []safetyCheck{
	{
		name:   "a follower saves its writes for each fork of an epoch",
		module: ".", file: leaderRules + "replica.go", pkg: "./" + leaderRules, test: "TestLeaderIsPromotedAgainOnAnOldDisk",
		original: "return proto.Equal(known, fork) })", mutated: "return proto.Equal(known, fork) }) || true",
	},
	{
		name:   "a verified follower has all that it has acknowledged",
		module: ".", file: leaderRules + "fork.go", pkg: "./" + leaderRules, test: "TestFollowerLosesAWriteBeforeItIsCommitted",
		original: ", f.match.Seq))", mutated: "))",
	},
	{
		name:   "a follower refuses a leader whose log contradicts its own",
		module: ".", file: leaderRules + "replica.go", pkg: "./" + leaderRules, test: "TestLeaderOnAnOldDiskHasAnotherEntry",
		original: "|| len(forks) == 0", mutated: "|| true",
	},
	{
		name:   "the retry of an inherited write gets an entry of the leader's epoch",
		module: ".", file: "client/datanode/replicated/write_group.go", pkg: "./client/datanode/replicated",
		test:     "TestRetryOfAnInheritedWriteGetsAnEntryOfTheNewEpoch",
		original: "previous.Epoch < log.epoch", mutated: "false",
	},
	{
		name:   "a restarted follower refuses the pipeline of its earlier process",
		module: ".", file: leaderRules + "replica.go", pkg: "./client/datanode", test: "TestFollowRefusesABatchForAnotherProcess",
		original: "route.GetFollowerIncarnation() == incarnation", mutated: "true",
	},
	{
		name:   "an exclusive request waits until the pipeline has drained",
		module: ".", file: leaderRules + "follower.go", pkg: "./" + leaderRules, test: "TestTranscripts",
		original: " || f.pipeline.inFlight > 0", mutated: "",
	},
	{
		name:   "a leader commits nothing without its eligible replicas",
		module: ".", file: leaderRules + "follower.go", pkg: "./" + leaderRules, test: "TestRandomSchedules",
		original: "return f.config.GetInSync() || f.joining", mutated: "return f.inSync() || f.joining",
	},
	{
		name:   "a leader without a lease verifies no log",
		module: ".", file: leaderRules + "fork.go", pkg: "./" + leaderRules, test: "TestFollowerOnAnOldDiskMeetsAReplacedLeader",
		original: "case !f.verifies:", mutated: "case false:",
	},
}

// withLeaderSchedules repeats each check in leaderRules for the random schedules of that package.
func withLeaderSchedules(checks []safetyCheck) []safetyCheck {
	for _, f := range checks {
		if strings.HasPrefix(f.file, leaderRules) {
			f.pkg, f.test = "./"+leaderRules, "TestRandomSchedules"
			checks = append(checks, f)
		}
	}
	return checks
}
