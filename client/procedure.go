package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// ErrProcedureRolledBack: a procedure has failed or was cancelled.
var ErrProcedureRolledBack = &metasrv.Error{Kind: metasrv.KindAborted, Reason: "PROCEDURE_ROLLED_BACK"}

// minProcedurePoll and maxProcedurePoll bound the pause between questions about a procedure.
const (
	minProcedurePoll = 10 * time.Millisecond
	maxProcedurePoll = 500 * time.Millisecond
)

// SplitRegion starts the procedure that replaces a region by two. at is the first key of the upper
// half. Without it, metasrv chooses the key. With a hash rule, all regions of the table are split.
func (c *Client) SplitRegion(ctx context.Context, region metasrv.RegionID, at ...partition.Value) (*metasrvpb.Procedure, error) {
	split := &metasrvpb.SplitRegion{RegionId: uint64(region)}
	for _, v := range at {
		split.At = append(split.At, v.Proto())
	}
	resp, err := c.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: split}})
	return resp.GetProcedure(), err
}

// MergeRegions starts the procedure that replaces two adjacent regions by one. If other is 0,
// metasrv takes a neighbor. With a hash rule, all regions of the table are merged in pairs.
func (c *Client) MergeRegions(ctx context.Context, region, other metasrv.RegionID) (*metasrvpb.Procedure, error) {
	resp, err := c.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MergeRegions{
		MergeRegions: &metasrvpb.MergeRegions{RegionId: uint64(region), OtherRegionId: uint64(other)},
	}})
	return resp.GetProcedure(), err
}

// TruncateTable deletes all rows of a table, and returns when the procedure is done. It first
// waits for other procedures on the table. After ErrProcedureRolledBack or
// metasrv.ErrProcedureConflict, the table keeps its rows. After a timeout, it may still lose them.
func (c *Client) TruncateTable(ctx context.Context, name metasrv.TableName) error {
	for pause := minProcedurePoll; ; pause = min(2*pause, maxProcedurePoll) {
		resp, err := c.Cluster().TruncateTable(ctx, &metasrvpb.TruncateTableRequest{TableName: tableNameToProto(name)})
		if err == nil {
			return c.AwaitProcedure(ctx, resp.GetProcedure())
		}
		busy := errors.Is(err, metasrv.ErrProcedureConflict) || errors.Is(err, metasrv.ErrTooManyProcedures)
		if !busy || !sleepContext(ctx, pause) {
			return err
		}
	}
}

// AwaitProcedure waits until a procedure is done, or returns ErrProcedureRolledBack. After any
// other error, the procedure may go on.
func (c *Client) AwaitProcedure(ctx context.Context, p *metasrvpb.Procedure) error {
	id := p.GetProcedureId()
	for pause := minProcedurePoll; ; pause = min(pause*3/2, maxProcedurePoll) {
		switch p.GetState() {
		case metasrvpb.ProcedureState_PROCEDURE_STATE_DONE:
			return nil
		case metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED, metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED:
			return ErrProcedureRolledBack.With("procedure %d was rolled back: %s", id, p.GetError())
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		resp, err := c.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
		if err != nil {
			return fmt.Errorf("the procedure may go on, see metactl procedure get %d: %w", id, err)
		}
		p = resp.GetProcedure()
	}
}
