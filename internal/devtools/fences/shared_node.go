package main

// sharedNodeChecks are the guarantees of client/datanode/shared/DESIGN.md.
var sharedNodeChecks = []safetyCheck{
	sharedNodeCheck("a region opens only under a current lease", "opening.go", "TestOpensAreBoundedAndNeedACurrentLease",
		"if o.checkLease() == nil {", "if true {"),
	sharedNodeCheck("an epoch is opened only once", "instruct.go", "TestFailedEpochIsReportedAndNeverOpenedAgain",
		"return false, context.Cause(o.ctx)", "return true, nil"),
	sharedNodeCheck("a region stays open only for the same replica", "redefine.go", "TestNewReplicaIsOpenedAlthoughItsTableHasChanged",
		"config.GetLeaderReplicaId() == uint64(o.replica) && ", ""),
	sharedNodeCheck("the lease is checked after a write", "request.go", "TestRequestsNeedTheirRouteAndALease",
		"if o.checkLease() != nil {", "if false {"),
	sharedNodeCheck("the lease is checked after a read", "request.go", "TestRequestsNeedTheirRouteAndALease",
		"cmp.Or(o.checkLease(), err)", "err"),
	sharedNodeCheck("a region is closed before it is reported as demoted", "report.go", "TestDemotionWaitsForRequestsAndClose",
		"released := o.isReleased()", "released := o.ctx.Err() != nil"),
}

func sharedNodeCheck(name, file, test, original, mutated string) safetyCheck {
	return safetyCheck{
		name:   "shared storage: " + name,
		module: ".", file: "client/datanode/shared/" + file, pkg: "./client/datanode/shared", test: test,
		original: original, mutated: mutated,
	}
}
