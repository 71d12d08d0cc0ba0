package main

// pipelineChecks guard several requests in flight to one follower, and staged writes.
var pipelineChecks = []safetyCheck{
	{
		name:   "an exclusive request ends the waiting batches of a pipeline",
		module: ".", file: "client/datanode/replicated/pipeline_follower.go", pkg: "./client/datanode/replicated", test: "TestExclusiveRequestEndsWaitingBatches",
		original: "b.requests = nil", mutated: "",
	},
	{
		name:   "a retry of a write in the pipeline is not logged",
		module: ".", file: "client/datanode/replicated/pipeline.go", pkg: "./client/datanode/replicated", test: "TestRetryOfAWriteInFlightIsNotLogged",
		original: "return found", mutated: "return found && false",
	},
	{
		name:   "the pipelines of a node share a memory budget",
		module: ".", file: "client/datanode/replicated/run.go", pkg: "./client/datanode/replicated", test: "TestMemoryOfPipelinedWritesIsLimited",
		original: "NewWeighted(cfg.nodePipelineBytes())", mutated: "NewWeighted(1 << 40)",
	},
	{
		name:   "a follower refuses a leader that has lost a staged write",
		module: ".", file: leaderRules + "stage.go", pkg: "./client/datanode/replicated", test: "TestPowerCutOfALeaderNeedsNoOperator",
		original: "return s.last\n", mutated: "return 0\n",
	},
	{
		name:   "a leader that can't store an offered write resigns",
		module: ".", file: leaderRules + "stage.go", pkg: "./" + leaderRules, test: "TestTranscripts",
		original: "if w.LogEnd < l.offered {", mutated: "if false {",
	},
	{
		name:   "a comparison ends the token for staged writes",
		module: ".", file: leaderRules + "stage.go", pkg: "./" + leaderRules, test: "TestOfferOfAnEarlierLeaderProcessIsRefused",
		original: "s.comparisons++", mutated: "",
	},
	{
		name:   "a new epoch removes the staged write",
		module: ".", file: "client/datanode/storage_calls.go", pkg: "./client/datanode/replicated", test: "TestPowerCutOfALeaderNeedsNoOperator",
		original: "if a.Epoch > state.Epoch {", mutated: "if false {",
	},
	{
		name:   "a staged write that a manifest has passed is written again",
		module: ".", file: "client/datanode/internal/sharedlog/stage.go", pkg: "./client/datanode/internal/sharedlog",
		test:     "TestLossOfAnAppendedStagedEntryIsNoticed",
		original: "if r.index < l.s.manifestIndex {", mutated: "if false {",
	},
}
