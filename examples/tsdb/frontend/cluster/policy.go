package cluster

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ClaimTable records the retention policy of a table that has none, and up to which time the table
// has rows of an unknown policy. It returns the current table, which another policy may have
// claimed first.
//
// The policy is recorded first. Region leaders then hold back the points of other policies, so the
// search for the latest row misses none.
func (c *Cluster) ClaimTable(ctx context.Context, t *Table, timeColumn, policy string) (*Table, error) {
	claimed, err := c.claim(ctx, t, timeColumn, policy)
	if errors.Is(err, metasrv.ErrSchemaVersionChanged) {
		return c.Table(ctx, t.Name)
	}
	return claimed, err
}

func (c *Cluster) claim(ctx context.Context, t *Table, timeColumn, policy string) (_ *Table, err error) {
	if t.Schema.GetOptions()[collision.OptionPolicy] == "" {
		t, err = c.ChangeTable(ctx, t,
			tableschema.SetOption(collision.OptionPolicy, policy), tableschema.SetOption(collision.OptionUnknownUntil, collision.Undetermined))
		if err != nil || !collision.NeedsClaim(t.Schema, policy) {
			return t, err
		}
	}
	latest, err := c.latestTime(ctx, t, timeColumn)
	switch {
	case err != nil:
		return nil, err
	case latest.IsZero():
		return c.ChangeTable(ctx, t, tableschema.UnsetOption(collision.OptionUnknownUntil))
	}
	return c.ChangeTable(ctx, t, tableschema.SetOption(collision.OptionUnknownUntil, latest.UTC().Format(time.RFC3339Nano)))
}

// latestTime returns the greatest value of a column, or the zero time. It asks the region leaders,
// because followers may lack the writes that are not acknowledged yet.
func (c *Cluster) latestTime(ctx context.Context, t *Table, column string) (latest time.Time, _ error) {
	last := query.Query{Columns: []string{column}, OrderBy: []query.SortKey{{Column: column, Descending: true}}}
	result, err := c.Reduce(WithReadFrom(ctx, ReadLeader), t, nil, last)
	if err != nil {
		return latest, err
	}
	defer result.Close()
	for {
		row, err := result.Next()
		if errors.Is(err, io.EOF) {
			return latest, nil
		}
		if err != nil {
			return latest, err
		}
		if at := time.Unix(0, row.Values[0].Int64()); !row.Values[0].IsNull() && at.After(latest) {
			latest = at
		}
	}
}

// isOutdatedClaim reports whether changes are a step of ClaimTable for the schema old, and another
// frontend has made a step since.
func isOutdatedClaim(old, current *metasrvpb.TableSchema, changes []*metasrvpb.TableChange) bool {
	isClaim := slices.ContainsFunc(changes, func(c *metasrvpb.TableChange) bool {
		return c.GetSetOption().GetKey() == collision.OptionUnknownUntil || c.GetUnsetOption().GetKey() == collision.OptionUnknownUntil
	})
	differs := func(option string) bool { return old.GetOptions()[option] != current.GetOptions()[option] }
	return isClaim && (differs(collision.OptionPolicy) || differs(collision.OptionUnknownUntil))
}

// errPoliciesMixed is transient, so the write is repeated with the new schema.
var errPoliciesMixed = status.Error(codes.Aborted, "the table has got a second retention policy")

// markMixed records the policy of w as a second policy of the table. It always returns an error.
func (w *tableWrite) markMixed(ctx context.Context) error {
	if _, err := w.c.ChangeTable(ctx, w.in.Table, collision.MarkMixed(w.in.Guard.GetRetentionPolicy())...); err != nil {
		return err
	}
	return errPoliciesMixed
}
