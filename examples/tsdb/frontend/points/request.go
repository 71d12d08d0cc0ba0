package points

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

const (
	// maxPasses limits how often one write asks for tables and columns while others change them.
	maxPasses = 9
	// maxRetries limits how often displaced points are written again, and maxDisplacedValues limits
	// their size. Further points are refused.
	maxRetries, maxDisplacedValues = 3, 10_000
)

// request is a write in progress. It keeps rows but no points, which need much more memory. So it
// makes another pass over its source when it has changed tables, or to name conflicting points.
type request struct {
	Writer
	schema string
	source Source
	// charge accounts for memory. passBytes is the part that the current pass has charged.
	charge    func(bytes int) error
	passBytes int
	targets   []*target
	// byName finds a target by its name, and by the names that points have used.
	byName map[string]*target
	// absent finds the targets without a table by foldCase of their names.
	absent map[string]*target
	// displaced has the points that were refused with a displacedError, and are to be retried.
	displaced                []Point
	displacedValues, retries int
}

func (w Writer) newRequest(schema string, source Source, charge func(bytes int) error) *request {
	return &request{Writer: w, schema: schema, source: source, charge: charge, byName: map[string]*target{}, absent: map[string]*target{}}
}

// convert converts all points to rows, after it has created the tables, columns and options
// that they need.
func (r *request) convert(ctx context.Context) error {
	var incomplete []*target
	for range maxPasses {
		if err := r.pass(ctx); err != nil {
			return err
		}
		incomplete = slices.DeleteFunc(slices.Clone(r.targets), (*target).isComplete)
		if len(incomplete) == 0 {
			return nil
		}
		g, extending := errgroup.WithContext(ctx)
		g.SetLimit(MaxConcurrentTables)
		for _, t := range incomplete {
			g.Go(func() error { return r.extend(extending, t) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return metasrv.ErrNotReady.With("table %s keeps changing: try again", incomplete[0].name)
}

// pass discards all rows, and reads the source from its beginning.
func (r *request) pass(ctx context.Context) error {
	bytes := nameBytes * len(r.byName)
	for _, t := range r.targets {
		t.beginPass(r.Replace)
		bytes += t.memoryBytes()
	}
	if err := r.grow(bytes - r.passBytes); err != nil {
		return err
	}
	return r.source.Each(func(p Point) error { return r.add(ctx, p) })
}

func (r *request) grow(bytes int) error {
	r.passBytes += bytes
	return r.charge(bytes)
}

// add adds or refuses a point. An error fails the whole write.
func (r *request) add(ctx context.Context, p Point) error {
	t, known := r.byName[p.Table]
	if !known {
		var err error
		if t, err = r.findTarget(ctx, p.Table, p.policy()); isRefusal(err) {
			r.source.Refuse(p, err)
			return nil
		} else if err != nil {
			return err
		}
	}
	before := t.memoryBytes()
	err := t.add(ctx, p)
	if _, isDisplaced := errors.AsType[displacedError](err); isDisplaced && r.retries < maxRetries && r.displacedValues < maxDisplacedValues {
		p.Values = slices.Clone(p.Values)
		r.displaced, r.displacedValues = append(r.displaced, p), r.displacedValues+len(p.Values)
	} else if err != nil {
		r.source.Refuse(p, err)
	}
	return cmp.Or(ctx.Err(), r.grow(t.memoryBytes()-before))
}

// findTarget looks up a table. Names that differ in letter case share a target, unless each has a
// table.
func (r *request) findTarget(ctx context.Context, name, policy string) (*target, error) {
	table, err := r.Store.Table(ctx, r.Store.Name(r.schema, name))
	exact, index, key := name, r.absent, foldCase(name)
	switch {
	case err == nil:
		exact, index, key = table.Name.Table, r.byName, table.Name.Table
	case !errors.Is(err, metasrv.ErrTableNotFound):
		return nil, err
	}
	t, bytes := cmp.Or(r.absent[foldCase(name)], index[key]), nameBytes
	if t == nil {
		t = &target{name: r.Store.Name(r.schema, exact), policy: policy, table: table}
		t.beginPass(r.Replace)
		index[key], r.targets, bytes = t, append(r.targets, t), bytes+t.memoryBytes()
	}
	r.byName[name] = t
	return t, r.grow(bytes)
}

// write stores the points that it doesn't refuse, and returns the number of rows that it sent.
func (r *request) write(ctx context.Context) (rows int, err error) {
	if err := r.convert(ctx); err != nil {
		return 0, err
	}
	var inserts []cluster.Insert
	for _, t := range r.targets {
		if t.accepted == 0 {
			continue
		}
		in := cluster.InsertFor(r.Store, t.table, t.builder.rows)
		if in.Merge = !r.Replace && t.table.MergesPoints(); t.guard != nil {
			t.guard.protect(&in)
		}
		inserts = append(inserts, in)
		rows += t.builder.rows.Len()
		t.conflicts = in.Conflicts
		t.oversized = in.Oversized
	}
	if rows == 0 {
		return 0, nil
	}
	if err := r.Store.Write(ctx, inserts...); err != nil || !slices.ContainsFunc(r.targets, (*target).hasConflicts) {
		return rows, err
	}
	// This builds the same rows, and refuses the points of the conflicting ones.
	if err := r.pass(ctx); err != nil || len(r.displaced) == 0 {
		return rows, err
	}
	more, err := r.retryDisplaced(ctx)
	return rows + more, err
}

// retryDisplaced writes the displaced points, and returns the number of rows that it sent.
func (r *request) retryDisplaced(ctx context.Context) (rows int, err error) {
	source := &list{points: r.displaced}
	retry := r.newRequest(r.schema, source, source.charge)
	retry.retries = r.retries + 1
	rows, err = retry.write(ctx)
	for _, refusal := range source.refused {
		r.source.Refuse(Point{Number: refusal.Number}, refusal.Err)
	}
	return rows, err
}
