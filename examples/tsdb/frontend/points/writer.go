package points

import (
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// MaxConcurrentTables is how many tables of one write are looked up, created or changed at once.
const MaxConcurrentTables = 32

// Store is the subset of cluster.Cluster that a Writer uses. New columns need a
// cluster.TableChanger too.
type Store interface {
	Name(schema, table string) metasrv.TableName
	Table(ctx context.Context, name metasrv.TableName) (*cluster.Table, error)
	CreateTable(ctx context.Context, t *cluster.NewTable) error
	Write(ctx context.Context, inserts ...cluster.Insert) error
}

// Writer stores points. It is safe for concurrent use.
type Writer struct {
	Store Store
	// CreatedBy names the protocol in the option created_by of new tables.
	CreatedBy string
	// Partitions is the number of regions of a new table. The default is 1.
	Partitions uint32
	// Replace makes a point replace the whole stored row, whatever the merge mode of the table.
	Replace bool
}

// Write stores all points that it doesn't refuse. After an error, some may be stored.
func (w Writer) Write(ctx context.Context, schema string, points []Point) (Result, error) {
	groups := groupBy(points, func(p Point) string { return strings.ToLower(p.Table) })
	built := make([][]*rowBuilder, len(groups))
	g, building := errgroup.WithContext(ctx)
	g.SetLimit(MaxConcurrentTables)
	for i, group := range groups {
		g.Go(func() (err error) {
			built[i], err = w.buildRows(building, schema, group)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return Result{}, err
	}
	var result Result
	var inserts []cluster.Insert
	for _, r := range slices.Concat(built...) {
		result.Rows, result.Refused = result.Rows+len(r.rows), append(result.Refused, r.refused...)
		if len(r.rows) > 0 {
			inserts = append(inserts, cluster.Insert{Table: r.table, Rows: r.rows, Merge: !w.Replace && r.table.MergesPoints()})
		}
	}
	if len(inserts) == 0 {
		return result, nil
	}
	return result, w.Store.Write(ctx, inserts...)
}

// Preview returns the rows of the points that fit existing tables, and the number of those points.
func (w Writer) Preview(ctx context.Context, schema string, points []Point) (inserts []cluster.Insert, fitting int) {
	for _, group := range groupBy(points, func(p Point) string { return p.Table }) {
		t, err := w.Store.Table(ctx, w.Store.Name(schema, group[0].Table))
		if err != nil {
			continue
		}
		if r := convert(ctx, t, group); len(r.rows) > 0 {
			inserts = append(inserts, cluster.Insert{Table: t, Rows: r.rows})
			fitting += len(group) - len(r.refused) - len(r.unfit)
		}
	}
	return inserts, fitting
}

// buildRows converts points whose table names are equal, ignoring case. So there is one builder,
// unless the names of existing tables differ only in case.
func (w Writer) buildRows(ctx context.Context, schema string, points []Point) ([]*rowBuilder, error) {
	tables, refusals := map[string]*cluster.Table{}, map[string]error{}
	homeless := &rowBuilder{}
	accepted := make([]Point, 0, len(points))
	for _, p := range points {
		if _, known := tables[p.Table]; !known {
			t, err := w.getOrCreateTable(ctx, w.Store.Name(schema, p.Table), points)
			if err != nil && !isRefusal(err) {
				return nil, err
			}
			tables[p.Table], refusals[p.Table] = t, err
		}
		if err := refusals[p.Table]; err != nil {
			homeless.refuse(err, p)
		} else {
			accepted = append(accepted, p)
		}
	}
	built := []*rowBuilder{homeless}
	for _, group := range groupBy(accepted, func(p Point) metasrv.TableID { return tables[p.Table].ID }) {
		r, err := w.convertAddingColumns(ctx, tables[group[0].Table], group)
		if err != nil {
			return nil, err
		}
		built = append(built, r)
	}
	return built, nil
}

// isRefusal reports whether err rules out some points, so that the others should still be stored.
func isRefusal(err error) bool {
	_, refused := errors.AsType[*tableInferenceError](err)
	return refused || errors.Is(err, metasrv.ErrInvalidArgument) || errors.Is(err, metasrv.ErrQuotaExceeded) || cluster.NeedsUpgrade(err)
}

// groupBy groups points by key, and keeps their order.
func groupBy[K comparable](points []Point, key func(Point) K) (groups [][]Point) {
	index := map[K]int{}
	for _, p := range points {
		k := key(p)
		i, known := index[k]
		if !known {
			i = len(groups)
			index[k], groups = i, append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}
