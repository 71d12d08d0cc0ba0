package main

// sharedChecks are metasrv's rules for tables in a shared store.
var sharedChecks = []safetyCheck{
	sharedCheck("a restarted process inherits no epoch", "heartbeat/internal/registry/applier_storage.go", "TestRestartedOwnerGetsItsRegionsInANewEpoch",
		"default:\n\t\tnext.StorageGeneration++", "default:"),
	sharedCheck("each owner gets a new epoch", "router/shared.go", "TestRestartedOwnerGetsItsRegionsInANewEpoch",
		"region.LeaderEpoch++", ""),
	sharedCheck("a move waits for the lease of the owner", "procedure/plan_reassign.go", "TestSharedMoveWaitsForTheLeaseOfItsOwner",
		"case !p.hasLeaderStopped():", "case false:"),
	sharedCheck("a region stays in its store", "router/shared.go", "TestTablesStayInTheirStores",
		"if nodeStore == tableStore {", "if true {"),
	sharedCheck("nothing moves while no node reaches the store", "scheduler/observed/shared.go", "TestNothingMovesWhileNoNodeReachesTheStore",
		"case !symptom.BlocksRequests():", "case true:"),
	sharedCheck("crashing nodes are better than no owner", "scheduler/observed/shared.go", "TestSharedRegionsReturnToNodesThatKeepCrashing",
		"case symptom.Cause == nodehealth.CrashLoop:", "case false:"),
	sharedCheck("a slow opening is not started over", "scheduler/failover/shared.go", "TestSlowOpeningIsNeverStartedOver",
		"return p.IsOpening(owner)\n", "return false\n"),
	sharedCheck("a dropped table is remembered until its purge", "router/drop.go", "TestPurgeWaitsForANodeOfTheStore",
		"case !left && !IsShared(route):", "case !left:"),
	sharedCheck("nothing is purged in quarantine", "scheduler/retention/purger.go", "TestNothingIsPurgedInQuarantine",
		"if control.Quarantined(v) {", "if false {"),
	sharedCheck("a restore adopts the tables of a store", "scheduler/restore/store_listing.go", "TestRestoreBringsSharedTablesBack",
		" || catalog.IsMaintained(l.tables[id].GetState())", " && catalog.IsMaintained(0)"),
	sharedCheck("a restore keeps later names", "scheduler/restore/shared.go", "TestRestoreKeepsTheNamesOfSharedTables",
		"case creating, len(waiting) == regions && ", "case creating, len(waiting) > regions && "),
	sharedCheck("a restore takes no earlier name from a store", "catalog/restore.go", "TestRestoreKeepsTheNamesOfSharedTables",
		"stored.GetSchemaVersion() <= table.SchemaVersionInBackup || ", ""),
	sharedCheck("a late PUT meets a fence", "internal/objectlog/checkpoint.go", "TestLateCallsOfAFormerOwnerChangeNothing",
		" && o.Size != fenceBytes", ""),
}

func sharedCheck(name, file, test, original, mutated string) safetyCheck {
	return safetyCheck{name: "shared store: " + name, module: ".", file: file, pkg: "./server/regionsim", test: test, original: original, mutated: mutated}
}
