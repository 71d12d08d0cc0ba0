package main

// deletionChecks guard rows that nobody has asked to delete.
var deletionChecks = []safetyCheck{
	{
		name:   "a truncation is retried by the id of its table",
		module: ".", file: "client/procedure.go", pkg: "./server/regionsim", test: "TestWaitingTruncationFollowsItsTable",
		original: "lookup = &metasrvpb.GetTableRequest{TableId: table.GetId()}", mutated: "",
	},
	{
		name:   "a replaced replica is dropped only on evidence",
		module: ".", file: "router/evidence.go", pkg: "./server/regionsim", test: "TestReplacedReplicaOnOldDisksIsKept",
		original: "missing[i] = successors[at].id", mutated: "missing[i] = 0",
	},
	{
		name:   "a replica below the low watermark is not promoted",
		module: ".", file: "router/compare.go", pkg: "./server/regionsim", test: "TestTargetOfAMoveOnAnOldDiskDoesNotLead",
		original: "&& watermark.IsAbove(region, r) {", mutated: "&& false && watermark.IsAbove(region, r) {",
	},
	{
		name:   "a new metasrv leader loads the watermarks",
		module: ".", file: "heartbeat/internal/reconcile/watermark_store.go", pkg: "./server/regionsim", test: "TestOldDiskIsRecognizedByLaterMetasrvLeaders",
		original: "if c.watermarks.AddMissing(stored); ", mutated: "if ",
	},
	{
		name:   "a leader on an old disk can't change the in-sync set",
		module: ".", file: "heartbeat/internal/reconcile/watermark.go", pkg: "./server/regionsim", test: "TestOldDiskIsRecognizedByLaterMetasrvLeaders",
		original: "return pending\n", mutated: "return false\n",
	},
	{
		name:   "a replica saves the writes that a fork has left behind",
		module: ".", file: leaderRules + "replica.go", pkg: "./server/regionsim", test: "TestWritesOfAnOutOfSyncReplicaAreSaved",
		original: "return after", mutated: "return end",
	},
	{
		name:   "a restarted leader forks if a replica may have been removed",
		module: ".", file: leaderRules + "fork.go", pkg: "./server/regionsim", test: "TestWritesOnTheSourceOfAMoveAreSaved",
		original: "if l.origin.mayHaveMissedRemoval(l.config) {", mutated: "if false {",
	},
	{
		name:   "the need for a fork outlasts a restart",
		module: ".", file: leaderRules + "fork.go", pkg: "./server/regionsim", test: "TestNeedForAForkOutlastsARestart",
		original: "start == nil || hasForkMarker(start)", mutated: "start == nil",
	},
	{
		name:   "a drop that waits for evidence gets the later forks",
		module: ".", file: "heartbeat/internal/nodes/evidence.go", pkg: "./server/regionsim", test: "TestWaitingDropLearnsOfALaterFork",
		original: "if outdated {", mutated: "if false && outdated {",
	},
	{
		name:   "a restored cluster refuses another copy of a data folder",
		module: ".", file: "heartbeat/session_register.go", pkg: "./server/regionsim", test: "TestNewerDiskIsRefusedAfterARestoreOnImages",
		original: "s.cfg.Tracker.checkRestoredStorage(view, req)", mutated: "error(nil)",
	},
	{
		name:   "a replica that is newer than a restore is kept",
		module: ".", file: "router/evidence.go", pkg: "./server/regionsim", test: "TestLaterReplicaIsKeptAfterARestoreOnImages",
		original: "} else if len(successors) > 0 &&", mutated: "} else if false &&",
	},
	{
		name:   "reports from before a node's return are no evidence",
		module: ".", file: "heartbeat/internal/nodes/evidence.go", pkg: "./server/regionsim", test: "TestReplacedReplicaOnOldDisksIsKept",
		original: " || ns.Arrivals.LastValidBeat.Before(since)", mutated: "",
	},
	{
		name:   "no command overwrites a schema that only datanodes know",
		module: ".", file: "router/definition.go", pkg: "./server/regionsim", test: "TestUndropUnderAnotherNameWaitsForTheNewestSchema",
		original: "CheckSchemaIsNewest(tx, id)", mutated: "error(nil)",
	},
	{
		name:   "a truncation needs the confirmation of its caller",
		module: ".", file: "scheduler/moves/truncation.go", pkg: "./server/regionsim", test: "TestAbandonedTruncationIsRolledBack",
		original: "c.confirmed != r.Version", mutated: "false",
	},
	{
		name:   "rows expire by two clocks",
		module: ".", file: "client/expiry.go", pkg: "./server/regionsim", test: "TestOneWrongClockExpiresNothing",
		original: "return leader, true", mutated: "return now, true",
	},
}
