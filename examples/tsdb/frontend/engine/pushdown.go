package engine

import (
	"github.com/dolthub/go-mysql-server/sql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/pushdown"
)

var (
	_ pushdown.Table   = (*table)(nil)
	_ pushdown.Cluster = (*cluster.Cluster)(nil)
)

// withPushdown returns a builder that moves work to store, and leaves the rest to next. A store
// that lacks the methods Reduce and PlanScan of cluster.Cluster gets only filters.
func withPushdown(next sql.NodeExecBuilder, store Store) sql.NodeExecBuilder {
	c, ok := store.(pushdown.Cluster)
	if ok {
		c = sessionCluster{c}
	}
	return &pushdown.Builder{Next: next, Cluster: c, ToSQLError: toMySQLError}
}

func registerReadVariables() {
	sql.SystemVariables.AddSystemVariables([]sql.SystemVariable{pushdown.Variable(), readFromVariable()})
}
