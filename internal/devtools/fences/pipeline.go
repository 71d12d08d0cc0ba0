package main

// pipelineChecks guard several requests in flight to one follower.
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
}
