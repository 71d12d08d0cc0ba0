package monitor

import (
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
)

// schemaProblems returns one problem if any of nodes can't apply a schema.
func schemaProblems(nodes []heartbeat.NodeStatus) []health.Problem {
	var failing []heartbeat.NodeStatus
	for _, n := range nodes {
		if n.SchemaFailure.Region != 0 {
			failing = append(failing, n)
		}
	}
	if len(failing) == 0 {
		return nil
	}
	n := failing[0]
	return []health.Problem{health.SchemaNotApplied(n.ID, n.SchemaFailure.Region, n.SchemaFailure.Reason, len(failing)-1)}
}
