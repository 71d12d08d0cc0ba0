package engine

import (
	"context"
	"maps"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/client"
	subquery "github.com/metasrv/metasrv/client/query"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/pushdown"
)

const readFromName = "tsdb_read_from"

var readFromValues = map[string]cluster.ReadFrom{
	"followers": cluster.ReadFollowers, "zone": cluster.ReadZone, "leader": cluster.ReadLeader,
}

// readFromVariable returns the session variable that selects the replicas of reads.
func readFromVariable() sql.SystemVariable {
	return &sql.MysqlSystemVariable{
		Name: readFromName, Scope: sql.GetMysqlScope(sql.SystemVariableScope_Session), Dynamic: true,
		Type: types.NewSystemEnumType(readFromName, slices.Sorted(maps.Keys(readFromValues))...), Default: "followers",
	}
}

// withReadFrom adds the session's choice of replicas to ctx, if ctx is a statement's context.
func withReadFrom(ctx context.Context) context.Context {
	statement, ok := ctx.(*sql.Context)
	if !ok {
		return ctx
	}
	value, _ := statement.GetSessionVariable(statement, readFromName) // New has registered it
	name, _ := value.(string)
	return cluster.WithReadFrom(ctx, readFromValues[name])
}

// sessionCluster runs sub-queries on the replicas that the session has chosen.
type sessionCluster struct{ next pushdown.Cluster }

// Reduce implements pushdown.Cluster.
func (c sessionCluster) Reduce(ctx context.Context, t *cluster.Table, where []cluster.Condition, q subquery.Query) (*subquery.Result, error) {
	return c.next.Reduce(withReadFrom(ctx), t, where, q)
}

// PlanScan implements pushdown.Cluster.
func (c sessionCluster) PlanScan(ctx context.Context, t *cluster.Table, where []cluster.Condition) (*client.TableRoute, []client.ReadTask, error) {
	return c.next.PlanScan(withReadFrom(ctx), t, where)
}
