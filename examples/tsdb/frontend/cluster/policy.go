package cluster

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// divideByPolicy returns the writes for the rows of w. The rows that may meet a row of another
// retention policy get a write that changes no stored value.
func (w *tableWrite) divideByPolicy() []*tableWrite {
	until, hasUnknown := collision.UnknownUntil(w.in.Table.Schema, w.in.Guard.GetRetentionPolicy())
	if !hasUnknown || w.in.Guard.GetRetentionPolicy() == "" {
		return []*tableWrite{w}
	}
	older := *w
	older.in.Guard = proto.CloneOf(w.in.Guard)
	older.in.Guard.KeepValues = true
	older.in.Merge = w.in.Merge || w.in.Table.Schema.GetVersion() > 0
	_, timeColumn := w.in.Table.Column(w.in.TimeColumn)
	if until == math.MaxInt64 || timeColumn < 0 {
		return []*tableWrite{&older}
	}
	part := func(isOlder bool) iter.Seq[int] {
		return func(yield func(int) bool) {
			var row sparse.Row
			for i := range w.rows.Indexes {
				row = w.rows.Row(i, row)
				if (w.rows.Value(row, timeColumn).Int64() <= until) == isOlder && !yield(i) {
					return
				}
			}
		}
	}
	older.indexes = part(true)
	w.indexes = part(false)
	return []*tableWrite{&older, w}
}

// errPolicyRecorded is transient, so the write is repeated with the new schema.
var errPolicyRecorded = status.Error(codes.Aborted, "the table has got a retention policy")

// recordPolicy records the policy of w as the first or second policy of the table of r. It always
// returns an error.
func (w *tableWrite) recordPolicy(ctx context.Context, r *client.TableRoute) (err error) {
	if policy := w.in.Guard.GetRetentionPolicy(); collision.NeedsClaim(r.Schema, policy) {
		err = w.claim(ctx, tableOf(r), policy)
	} else {
		_, err = w.c.ChangeTable(ctx, w.in.Table, collision.MarkMixed(policy)...)
	}
	if err != nil {
		return err
	}
	return errPolicyRecorded
}

// claim records the first policy of t, unless another write is faster. Region leaders then hold
// back the points of other policies, so the search for the latest row misses none.
func (w *tableWrite) claim(ctx context.Context, t *Table, policy string) error {
	claimed, err := w.c.ChangeTable(ctx, t,
		tableschema.SetOption(collision.OptionPolicy, policy), tableschema.SetOption(collision.OptionUnknownUntil, collision.Undetermined))
	if errors.Is(err, metasrv.ErrSchemaVersionChanged) {
		claimed, err = w.c.Table(ctx, t.Name)
	}
	if NeedsUpgrade(err) { // the guard keeps all values, and a later write claims the table
		w.in.Guard = proto.CloneOf(w.in.Guard)
		w.in.Guard.RetentionPolicy = ""
		return nil
	}
	if err != nil {
		return err
	}
	w.in.Merge = claimed.Schema.GetVersion() > 0
	if search := w.c.searchLatestRow(claimed, w.in.TimeColumn); search != nil {
		select {
		case <-search.Done():
		case <-ctx.Done():
		}
	}
	return nil
}

func tableOf(r *client.TableRoute) *Table {
	return &Table{Name: r.Name, ID: r.ID, Schema: r.Schema, SchemaVersion: r.SchemaVersion}
}

// isOutdatedClaim reports whether changes are a step of a claim for the schema old, and another
// write has made a step since.
func isOutdatedClaim(old, current *metasrvpb.TableSchema, changes []*metasrvpb.TableChange) bool {
	isClaim := slices.ContainsFunc(changes, func(c *metasrvpb.TableChange) bool {
		return c.GetSetOption().GetKey() == collision.OptionUnknownUntil || c.GetUnsetOption().GetKey() == collision.OptionUnknownUntil
	})
	differs := func(option string) bool { return old.GetOptions()[option] != current.GetOptions()[option] }
	return isClaim && (differs(collision.OptionPolicy) || differs(collision.OptionUnknownUntil))
}
