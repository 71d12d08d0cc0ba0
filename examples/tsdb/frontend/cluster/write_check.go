package cluster

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// checkConcurrency is how many stored rows the check of one batch reads at once.
	checkConcurrency = 32
	// maxPolicyChecks is how many rows of a batch are read in search of one that a new retention
	// policy may store. If all conflict, the other rows form a new batch with its own timeout.
	maxPolicyChecks = 512
)

// checkInFrontend makes the checks that a region leader lacks: the check before a claim, and up to
// release 0.4.0 those of sizes and second policies. It returns a refusal in the form of a leader's
// response, or nil if the rows can be sent. It runs outside the transaction of the write, so it
// doesn't see concurrent writes.
func (w *tableWrite) checkInFrontend(
	ctx context.Context, node tsdbpb.DatanodeClient, r *client.TableRoute, rows *tsdbpb.RowBatch,
) (*tsdbpb.WriteResponse, error) {
	if collision.NeedsClaim(r.Schema, w.in.Guard.GetRetentionPolicy()) {
		return w.checkNewPolicy(ctx, tableOf(r), rows, true) // a claim lets the table merge
	}
	mixes := collision.MixesPolicies(r.Schema, w.in.Guard.GetRetentionPolicy())
	suspects := rowsize.Suspects(r.Schema, rows)
	if !mixes && len(suspects) == 0 {
		return nil, nil
	}
	leader, err := node.Status(ctx, &tsdbpb.StatusRequest{WithoutReplicas: true})
	if err != nil || leader.GetChecksSizesAndPolicies() {
		return nil, err
	}
	if mixes {
		return w.checkNewPolicy(ctx, tableOf(r), rows, rows.GetMerge())
	}
	oversized, err := filterRows(ctx, suspects, func(ctx context.Context, row int) (bool, error) {
		var size rowsize.Merge
		err := w.c.compareStored(ctx, tableOf(r), rows, row, func(_ int, stored, next partition.Value) { size.Add(stored, next) })
		return size.Overflows(), err
	})
	if err != nil || len(oversized) == 0 {
		return nil, err
	}
	return &tsdbpb.WriteResponse{ConflictingRows: oversized, OversizedRows: oversized}, nil
}

// checkNewPolicy lets t record the policy of w as soon as one of the rows changes no stored value.
// Otherwise it returns conflicts, so a refused write leaves no mark.
func (w *tableWrite) checkNewPolicy(ctx context.Context, t *Table, rows *tsdbpb.RowBatch, merge bool) (*tsdbpb.WriteResponse, error) {
	rule := collision.NewRule(t.Schema, w.in.Guard.GetFixedColumns()...)
	rule.KeepValues = true
	first := make([]int, min(rows.GetRowCount(), maxPolicyChecks))
	for i := range first {
		first[i] = i
	}
	var fits atomic.Bool
	conflicts, err := filterRows(ctx, first, func(ctx context.Context, row int) (forbidden bool, err error) {
		if fits.Load() {
			return false, nil
		}
		err = w.c.compareStored(ctx, t, rows, row, func(column int, stored, next partition.Value) {
			forbidden = forbidden || rule.Forbids(column, stored, next, merge)
		})
		if !forbidden {
			fits.Store(true)
		}
		return forbidden, err
	})
	switch {
	case err != nil:
		return nil, err
	case fits.Load():
		return &tsdbpb.WriteResponse{MixesPolicies: true}, nil
	}
	return &tsdbpb.WriteResponse{ConflictingRows: conflicts}, nil
}

// filterRows calls matches concurrently, and returns the matching rows in their order.
func filterRows(ctx context.Context, rows []int, matches func(ctx context.Context, row int) (bool, error)) (found []uint32, _ error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(checkConcurrency)
	matched := make([]bool, len(rows))
	for i, row := range rows {
		g.Go(func() (err error) {
			matched[i], err = matches(ctx, row)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for i, row := range rows {
		if matched[i] {
			found = append(found, uint32(row))
		}
	}
	return found, nil
}

// compareStored reads the stored row with the key of a row. If it exists, compareStored calls
// compare for each column.
func (c *Cluster) compareStored(ctx context.Context, t *Table, rows *tsdbpb.RowBatch, row int, compare func(column int, stored, next partition.Value)) error {
	next := map[string]partition.Value{}
	for _, values := range rows.GetColumns() {
		next[values.GetName()] = batch.TypedValue(values, row)
	}
	q := Query{Columns: t.Schema.GetColumns()}
	for _, c := range q.Columns {
		if !slices.Contains(t.Schema.GetPrimaryKey(), c.GetName()) {
			continue
		}
		key, isSent := next[c.GetName()]
		if !isSent {
			key = partition.String("") // the key column is newer than the rows
			next[c.GetName()] = key
		}
		value := fromBatchValue(c.GetType(), batch.FromTyped(key))
		q.Conditions = append(q.Conditions, Condition{Column: c.GetName(), Comparison: tsdbpb.Comparison_COMPARISON_EQ, Values: []any{value}})
	}
	found, err := c.Scan(WithReadFrom(ctx, ReadLeader), t, q)
	if err != nil {
		return err
	}
	defer found.Close()
	stored, err := found.Next()
	if errors.Is(err, io.EOF) {
		return nil
	}
	for i, v := range stored {
		compare(i, column.ToPartitionValue(v), next[q.Columns[i].GetName()])
	}
	return err
}

// noteConflicts marks the refused rows of a request, whose indexes in the Insert are sent. The
// other rows must be sent again.
func (w *tableWrite) noteConflicts(sent []int, response *tsdbpb.WriteResponse) error {
	if len(response.GetConflictingRows()) == 0 {
		return nil
	}
	if w.in.Guard == nil {
		return rowsize.ErrTooLarge
	}
	for at, row := range sent {
		_, w.in.Conflicts[row] = slices.BinarySearch(response.GetConflictingRows(), uint32(at))
		if !w.in.Conflicts[row] {
			w.unstored = append(w.unstored, row)
		}
		if w.in.Oversized != nil {
			_, w.in.Oversized[row] = slices.BinarySearch(response.GetOversizedRows(), uint32(at))
		}
	}
	return nil
}
