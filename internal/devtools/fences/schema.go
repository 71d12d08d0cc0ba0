package main

// schemaChecks keep values in their columns while tables change.
var schemaChecks = []safetyCheck{
	{
		name:   "a write is checked against the schema that stores it",
		module: ".", file: "client/datanode/write.go", pkg: "./client/datanode", test: "TestColumnIsDroppedWhileAWriteWaits",
		original: "before.checkSchema(route.GetSchemaVersion())", mutated: "before.checkSchema(0)",
	},
	{
		name:   "a read is checked against the schema that it has seen",
		module: ".", file: "client/datanode/read.go", pkg: "./client/datanode", test: "TestRequestsNameASchema",
		original: "state.checkSchema(route.GetSchemaVersion())", mutated: "nil",
	},
	{
		name:   "a follower stores no entry without its schema",
		module: ".", file: "client/datanode/schema.go", pkg: "./client/datanode", test: "TestFollowerNeedsItsLeadersSchema",
		original: "state.schemaVersion() < route.GetSchemaVersion()", mutated: "false",
	},
	{
		name:   "a write waits until the followers have its schema",
		module: ".", file: leaderRules + "write.go", pkg: "./client/datanode", test: "TestFollowerThatIgnoresSchemasLeaves",
		original: "f.compared && f.hasSchema()", mutated: "f.compared",
	},
	{
		name:   "a state machine applies no write from before a dropped column",
		module: ".", file: "client/datanode/replicated/progress.go", pkg: "./client/datanode/replicated", test: "TestSchemaOvertakesAWrite",
		original: "schema.Serves(p.schema, e.GetSchemaVersion())", mutated: "schema.Serves(p.schema, 0)",
	},
	{
		name:   "a replica never gets a dropped column back",
		module: ".", file: "client/datanode/schema.go", pkg: "./server/regionsim", test: "TestAlterAfterAMissedOne",
		original: "schema.CheckSuccessor(state.Table.GetSchema(),", mutated: "schema.CheckSuccessor(nil,",
	},
	{
		name:   "column ids don't repeat after a restore",
		module: ".", file: "catalog/change_step.go", pkg: "./server/regionsim", test: "TestAlterAfterAMissedOne",
		original: "max(s.LastColumnId, c.idFloor)", mutated: "s.LastColumnId",
	},
	{
		name:   "a restored table isn't changed before its datanodes have reported",
		module: ".", file: "router/schema.go", pkg: "./server/regionsim", test: "TestAlterWaitsForARestoredTable",
		original: "IsTableUnreconciled(v, id) || ", mutated: "",
	},
	{
		name:   "tsdb expires no rows while it lacks a newer schema",
		module: "examples/tsdb", file: "datanode/expiry.go", pkg: "./datanode", test: "TestExpiryWaitsForANewerSchema",
		original: "g.replica.Definition().GetSchema().GetVersion()", mutated: "1 << 62",
	},
	{
		name:   "tsdb's frontends together add no more columns than datanodes can store",
		module: "examples/tsdb", file: "frontend/cluster/column_limit.go", pkg: "./frontend", test: "TestFrontendsShareTheColumnLimit",
		original: "ExpectedSchemaVersion: r.SchemaVersion,", mutated: "",
	},
	{
		name:   "datanodes keep a column that AlterTable has removed",
		module: ".", file: "router/schema.go", pkg: "./server/regionsim", test: "TestAlterByReleasedCalls",
		original: "Schema: catalog.ReplicaSchema(table)", mutated: "Schema: table.Schema",
	},
	{
		name:   "a restore adopts the newest schema",
		module: ".", file: "scheduler/restore/schema.go", pkg: "./server/regionsim", test: "TestAlterSurvivesARestore",
		original: "newest.version <= catalog.ReplicaSchemaVersionIn(value)", mutated: "true",
	},
}
