package engine

import (
	"testing"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
)

// A statement may be killed before its first row.
func TestAggregateIsClosedUnread(t *testing.T) {
	ctx := sql.NewEmptyContext()
	count := plan.NewGroupBy([]sql.Expression{aggregation.NewCount(expression.NewLiteral(int64(1), types.Int64))}, nil, plan.NewResolvedDualTable())
	iter, err := planfix.NewExecutor().Build(ctx, count, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := iter.Close(ctx); err != nil {
		t.Error(err)
	}
}
