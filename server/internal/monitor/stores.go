package monitor

import (
	"slices"

	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
)

// storeProblems returns the faults of shared stores for which no datanode is blamed.
func storeProblems(s *snapshot) (problems []health.Problem) {
	for _, f := range s.verdict.FailingStores {
		problems = append(problems, health.StoreFails(f, storeLocation(s, f)))
	}
	for _, f := range s.verdict.UnsafeStores {
		problems = append(problems, health.StoreUnsafe(f, storeLocation(s, f)))
	}
	for _, f := range s.verdict.FailingUpkeep {
		problems = append(problems, health.StoreUpkeepFails(f, storeLocation(s, f)))
	}
	return problems
}

// storeLocation returns the location that the first node of f has registered, or "".
func storeLocation(s *snapshot, f nodehealth.StoreFault) string {
	for _, n := range s.nodes {
		if n.ID == f.Nodes[0] {
			return n.Record.GetInfo().GetSharedStoreLocation()
		}
	}
	return ""
}

// isExplainedByStore reports whether a problem of storeProblems includes the finding.
func isExplainedByStore(s *snapshot, f nodehealth.Finding) bool {
	affects := func(store nodehealth.StoreFault) bool { return slices.Contains(store.Nodes, f.Node) }
	return f.Cause == nodehealth.StoreUnreachable && slices.ContainsFunc(s.verdict.FailingStores, affects)
}
