package health

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/plural"
)

// StoreFails describes a shared store that fails or is slow for most of its datanodes. location is
// "" if it is unknown.
func StoreFails(f nodehealth.StoreFault, location string) Problem {
	return rowOf("store_unreachable").
		problem("%s fails or is slow for %d of its %s. Node %d reports: %s",
			nameStore(f, location), len(f.Nodes), plural.Count(f.Total, "datanode"), f.Nodes[0], f.Evidence).
		ofStore(f).
		advise("metasrv moves nothing, because no datanode is known to be better off").
		run("Look at the store, its rate limits, its network and its credentials, then wait", cmdAwaitCatchUp)
}

// StoreUpkeepFails describes a shared store in which checkpoints or deletions keep failing.
func StoreUpkeepFails(f nodehealth.StoreFault, location string) Problem {
	return rowOf("store_upkeep_fails").
		problem("checkpoints or deletions in %s keep failing on %s. Node %d reports: %s",
			nameStore(f, location), plural.Count(len(f.Nodes), "datanode"), f.Nodes[0], f.Evidence).
		ofStore(f).
		advise("No rows are lost, but the store grows, and each failed checkpoint makes a takeover slower").
		advise("Fix that error. Datanodes must be able to list and delete objects, and to upload objects of 5 MiB").
		run("The problem ends with the next successful checkpoint, or 5 minutes after the last failure. Wait for that", cmdAwaitCatchUp)
}

// StoreUnsafe describes a shared store that has failed the test of a starting datanode.
func StoreUnsafe(f nodehealth.StoreFault, location string) Problem {
	return rowOf("store_unsafe").
		problem("%s is unsafe, so a failover or a move may lose acknowledged writes. Node %d has found at its start: %s",
			nameStore(f, location), f.Nodes[0], f.Evidence).
		ofStore(f).
		advise("Back up its tables. Repair the store or its proxy, or copy the store to a server that has conditional writes and consistent listings").
		run("Then restart the datanodes, which repeats the test, and wait", cmdAwaitCatchUp)
}

func nameStore(f nodehealth.StoreFault, location string) string {
	return "shared store " + cmp.Or(nodehealth.Printable(location), fmt.Sprint(uint64(f.Store)))
}

// ofStore makes p the problem of one store, and adds the affected nodes as subjects.
func (p Problem) ofStore(f nodehealth.StoreFault) Problem {
	p.instance += fmt.Sprint(uint64(f.Store))
	for _, id := range f.Nodes[:min(len(f.Nodes), maxSubjects)] {
		p = p.suchAs(nodeSubject(id))
	}
	return p
}
