package cluster

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// checkForOldLeader makes the checks that a region leader of a release up to 0.4.0 lacks. It
// returns the refusal that a later leader would send, or nil if the rows can be sent. It runs
// outside the transaction of the write, so it doesn't see concurrent writes.
func (w *tableWrite) checkForOldLeader(ctx context.Context, node tsdbpb.DatanodeClient, r *client.TableRoute, rows *tsdbpb.RowBatch) (*tsdbpb.WriteResponse, error) {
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
		return &tsdbpb.WriteResponse{MixesPolicies: true}, nil
	}
	t := &Table{Name: r.Name, ID: r.ID, Schema: r.Schema, SchemaVersion: r.SchemaVersion}
	var oversized []uint32
	for _, row := range suspects {
		overflows, err := w.c.mergeOverflows(ctx, t, rows, row)
		if err != nil {
			return nil, err
		}
		if overflows {
			oversized = append(oversized, uint32(row))
		}
	}
	if len(oversized) == 0 {
		return nil, nil
	}
	return &tsdbpb.WriteResponse{ConflictingRows: oversized, OversizedRows: oversized}, nil
}

// mergeOverflows reads the stored row with the key of a row, and reports whether merging the two
// would exceed rowsize.Max.
func (c *Cluster) mergeOverflows(ctx context.Context, t *Table, rows *tsdbpb.RowBatch, row int) (bool, error) {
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
		}
		value := fromBatchValue(c.GetType(), batch.FromTyped(key))
		q.Conditions = append(q.Conditions, Condition{Column: c.GetName(), Comparison: tsdbpb.Comparison_COMPARISON_EQ, Values: []any{value}})
	}
	found, err := c.Scan(WithReadFrom(ctx, ReadLeader), t, q)
	if err != nil {
		return false, err
	}
	defer found.Close()
	stored, err := found.Next()
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	var size rowsize.Merge
	for i, v := range stored {
		size.Add(column.ToPartitionValue(v), next[q.Columns[i].GetName()])
	}
	return size.Overflows(), err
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
