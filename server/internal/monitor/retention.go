package monitor

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// retentionNotices returns a warning if v has dropped tables that wait for an operator.
func retentionNotices(v state.View) []health.Problem {
	count, example := uint64(0), metasrv.TableID(0)
	for id, err := range catalog.RetainedIDs(v, catalog.NoDeadline, catalog.NoDeadline) {
		if err != nil {
			break // ListTables reports it
		}
		count, example = count+1, id
	}
	if count == 0 {
		return nil
	}
	return []health.Problem{health.RetainedTablesRestored(count, example)}
}
