package main

// restoreChecks guard the rows of split, merged and truncated regions in a restore.
var restoreChecks = []safetyCheck{
	{
		name:   "a restored source waits while its targets may have served",
		module: ".", file: "scheduler/restore/table.go", pkg: "./scheduler/restore", test: "TestRestoreAtAnyStepOfRepartitions",
		original: "ready = doubt == nil", mutated: "", env: withoutShrinking,
	},
	{
		name:   "unknown regions are kept while their table waits after a restore",
		module: ".", file: "router/report.go", pkg: "./scheduler/restore", test: "TestRestoreAtAnyStepOfRepartitions",
		original: "kept = c.hasLeftRoute(r.Region) || ", mutated: "kept = ", env: withoutShrinking,
	},
	{
		name:   "a datanode keeps a source until it has stored the roles of the targets",
		module: ".", file: "router/compare.go", pkg: "./scheduler/restore", test: "TestRestoreAtAnyStepOfRepartitions",
		original: "c.lacksLineage()", mutated: "false", env: withoutShrinking,
	},
	{
		name:   "a target begins with a higher epoch than its sources",
		module: ".", file: "router/repartition_switch.go", pkg: "./scheduler/restore", test: "TestRestoreAtAnyStepOfRepartitions",
		original: "region.LeaderEpoch = epoch + 1", mutated: "region.LeaderEpoch = 2", env: withoutShrinking,
	},
	{
		name:   "region numbers don't repeat after a restore",
		module: ".", file: "router/restore_regions.go", pkg: "./scheduler/restore", test: "TestRestoreAtAnyStepOfRepartitions",
		original: "route.TableId < g.EndTableId", mutated: "false", env: withoutShrinking,
	},
	{
		name:   "a switch that only the backup knows waits for all regions",
		module: ".", file: "scheduler/restore/sealed.go", pkg: "./scheduler/restore", test: "TestUnseenTruncationWaitsForAllRegions",
		original: "return *l.undone", mutated: "return false",
	},
	{
		name:   "a restore adopts a truncation for all regions or for none",
		module: ".", file: "scheduler/restore/keys.go", pkg: "./scheduler/restore", test: "TestNewestRegionGetsEachKey",
		original: "first.Generation != region.Lineage.Generation || ", mutated: "",
	},
}

// withoutShrinking makes a property test with a fixed seed end at its first failure, without
// writing a file.
var withoutShrinking = []string{"FIRST=1", "SEED=", "RAPID_SHRINKTIME=0s", "RAPID_NOFAILFILE=true"}
