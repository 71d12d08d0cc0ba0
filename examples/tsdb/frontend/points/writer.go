package points

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
)

// MaxConcurrentTables is how many tables of one write are created or changed at once.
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

// Source has the points of a write, which may read them several times.
type Source interface {
	// Each forgets all refusals, and calls visit for each point until visit returns an error. It
	// may reuse the memory of Point.Values.
	Each(visit func(Point) error) error
	// Refuse records why a point of the latest call of Each can't be stored. Unless Writer.Replace
	// is set, p may have only its Number.
	Refuse(p Point, err error)
}

// WriteFrom stores all points that it doesn't refuse, and returns the number of rows sent. It
// charges its memory to reservation. After an error, some points may be stored.
func (w Writer) WriteFrom(ctx context.Context, schema string, source Source, reservation *cluster.Reservation) (rows int, err error) {
	return w.newRequest(schema, source, reservation.Grow).write(ctx)
}

// Write stores all points that it doesn't refuse. After an error, some may be stored.
func (w Writer) Write(ctx context.Context, schema string, points []Point) (Result, error) {
	source := &list{points: points}
	rows, err := w.newRequest(schema, source, source.charge).write(ctx)
	return Result{Rows: rows, Refused: source.refused}, err
}

// Preview returns the rows of the points that fit existing tables, and the number of those points.
func (w Writer) Preview(ctx context.Context, schema string, points []Point) (inserts []cluster.Insert, fitting int) {
	source := &list{}
	r := w.newRequest(schema, source, source.charge)
	for _, p := range points {
		if errors.Is(r.add(ctx, p), cluster.ErrWriteTooLarge) { // other errors only skip the point
			break
		}
	}
	for _, t := range r.targets {
		if t.accepted > 0 {
			inserts, fitting = append(inserts, cluster.Insert{Table: t.table, Rows: t.builder.rows.Dense()}), fitting+t.accepted
		}
	}
	return inserts, fitting
}

// list is a Source of points in memory. They don't count against the memory budget.
type list struct {
	points  []Point
	refused []Refusal
	bytes   int
}

// Each implements Source.
func (l *list) Each(visit func(Point) error) error {
	l.refused = nil
	for _, p := range l.points {
		if err := visit(p); err != nil {
			return err
		}
	}
	return nil
}

// Refuse implements Source.
func (l *list) Refuse(p Point, err error) { l.refused = append(l.refused, Refusal{p.Number, err}) }

func (l *list) charge(bytes int) error {
	if l.bytes += bytes; l.bytes > sparse.MaxMemoryBytes {
		return cluster.ErrWriteTooLarge
	}
	return nil
}

// isRefusal reports whether err rules out some points, so that the others should still be stored.
func isRefusal(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, metasrv.ErrInvalidArgument) ||
		errors.Is(err, metasrv.ErrQuotaExceeded) || cluster.NeedsUpgrade(err)
}
