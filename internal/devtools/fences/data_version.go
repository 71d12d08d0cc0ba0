package main

// dataVersionChecks keep a data version from rising beyond a datanode that may hold replicas.
var dataVersionChecks = []safetyCheck{
	{
		name:   "a rise of a data version is checked against the datanodes when it is applied",
		module: ".", file: "heartbeat/internal/registry/applier_cohort.go", pkg: "./heartbeat/internal/registry", test: "TestCohortCommands",
		original: "!isDrained && !node.GetInfo()", mutated: "false && !isDrained && !node.GetInfo()",
	},
	{
		name:   "a node record from a backup allows no rise of a data version",
		module: ".", file: "internal/cohorts/cohorts.go", pkg: "./internal/cohorts", test: "TestPlan",
		original: "n.Record.GetIncarnation() < c.firstIncarnation", mutated: "false",
	},
}
