package main

// outcomeChecks are the rules by which a write of the kit has one outcome under all releases.
var outcomeChecks = []safetyCheck{
	outcomeCheck("a refused write is skipped", "progress.go", "TestRefusedWriteStaysWithoutEffect",
		" Refusal: f.recordedRefusal(seq),", ""),
	outcomeCheck("the refusal of an applied write blocks a replica", "checker.go", "TestStricterReleaseAfterACrashWaitsForTheOldOne",
		"case f.build == nil, seq <= f.acceptThrough,", "case true, seq <= f.acceptThrough,"),
	outcomeCheck("a build refuses no unrecorded write of another build", "checker.go", "TestPowerFailureLosesNoAcknowledgedWrite",
		"case f.decidesAlike(seq, e), f.isUnchecked", "case true, f.isUnchecked"),
	outcomeCheck("followers of other builds record an outcome before a client sees it", "outcome.go", "TestFailoverToAnotherBuildKeepsEachOutcome",
		"if needed <= r.confirmed.Load() {", "if true || needed <= r.confirmed.Load() {"),
	outcomeCheck("a follower of the same build syncs a confirmed outcome", "outcome_follower.go", "TestFollowerOfTheSameBuildKeepsAConfirmedOutcome",
		"return buildsDiffer || mayNeedConfirmation ||", "return buildsDiffer || false && mayNeedConfirmation ||"),
	outcomeCheck("an engine's position is set back after a refusal", "disk.go", "TestStricterReleaseAfterACrashWaitsForTheOldOne",
		"\treturn b.engine.sync()\n}\n\nfunc (b *diskBackend) query", "\treturn nil\n}\n\nfunc (b *diskBackend) query"),
}

func outcomeCheck(rule, file, test, original, mutated string) safetyCheck {
	const pkg = "client/datanode/replicated"
	return safetyCheck{name: "outcomes: " + rule, module: ".", file: pkg + "/" + file, pkg: "./" + pkg, test: test, original: original, mutated: mutated}
}
