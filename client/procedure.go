package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// ErrProcedureRolledBack: a procedure has failed or was cancelled.
var ErrProcedureRolledBack = &metasrv.Error{Kind: metasrv.KindAborted, Reason: "PROCEDURE_ROLLED_BACK"}

// minProcedurePoll and maxProcedurePoll bound the pause between questions about a procedure.
const (
	minProcedurePoll = 10 * time.Millisecond
	maxProcedurePoll = 500 * time.Millisecond
	// maxTruncationPoll is shorter, because writes wait for the confirmation.
	maxTruncationPoll = 50 * time.Millisecond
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

// TruncateTable deletes all rows of the table that has the name now, even if it is renamed
// meanwhile. It first waits for other procedures on the table. After ErrProcedureRolledBack or
// metasrv.ErrProcedureConflict, the table keeps its rows. After a timeout, it may still lose them,
// but not the rows that are written after the call has returned.
func (c *Client) TruncateTable(ctx context.Context, name metasrv.TableName) error {
	return c.truncate(ctx, &metasrvpb.GetTableRequest{TableName: tableNameToProto(name)})
}

// TruncateTableByID is TruncateTable for a caller that has looked the table up.
func (c *Client) TruncateTableByID(ctx context.Context, id metasrv.TableID) error {
	return c.truncate(ctx, &metasrvpb.GetTableRequest{TableId: uint64(id)})
}

func (c *Client) truncate(ctx context.Context, lookup *metasrvpb.GetTableRequest) error {
	for pause := minProcedurePoll; ; pause = min(2*pause, maxProcedurePoll) {
		found, err := c.Catalog().GetTable(ctx, lookup) // earlier releases need the current name
		if err != nil {
			return err
		}
		table := found.GetTable()
		if table.GetState() != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			return metasrv.ErrTableNotFound.With("table %d was dropped", table.GetId())
		}
		lookup = &metasrvpb.GetTableRequest{TableId: table.GetId()}
		resp, err := c.Cluster().TruncateTable(ctx, &metasrvpb.TruncateTableRequest{TableName: table.GetTableName(), TableId: table.GetId(), NeedsConfirmation: true})
		if err == nil {
			return c.AwaitTruncation(ctx, resp.GetProcedure())
		}
		busy := errors.Is(err, metasrv.ErrProcedureConflict) || errors.Is(err, metasrv.ErrTooManyProcedures)
		if !busy || !sleepContext(ctx, pause) {
			return err
		}
	}
}

// AwaitTruncation is AwaitProcedure for a truncation with needs_confirmation, which it confirms.
func (c *Client) AwaitTruncation(ctx context.Context, p *metasrvpb.Procedure) error {
	var seal uint64
	return pollProcedure(ctx, p, maxTruncationPoll, func(ctx context.Context, id uint64) (*metasrvpb.Procedure, error) {
		resp, err := c.Cluster().ConfirmTruncation(ctx, &metasrvpb.ConfirmTruncationRequest{ProcedureId: id, Seal: seal})
		if status.Code(err) == codes.Unimplemented { // an earlier release needs no confirmation
			return c.getProcedure(ctx, id)
		}
		seal = resp.GetSeal()
		return resp.GetProcedure(), err
	})
}

// AwaitProcedure waits until a procedure is done, or returns ErrProcedureRolledBack. After any
// other error, the procedure may go on.
func (c *Client) AwaitProcedure(ctx context.Context, p *metasrvpb.Procedure) error {
	return pollProcedure(ctx, p, maxProcedurePoll, c.getProcedure)
}

func (c *Client) getProcedure(ctx context.Context, id uint64) (*metasrvpb.Procedure, error) {
	resp, err := c.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
	return resp.GetProcedure(), err
}

func pollProcedure(
	ctx context.Context, p *metasrvpb.Procedure, maxPause time.Duration, get func(context.Context, uint64) (*metasrvpb.Procedure, error),
) (err error) {
	id := p.GetProcedureId()
	for pause := minProcedurePoll; ; pause = min(pause*3/2, maxPause) {
		switch p.GetState() {
		case metasrvpb.ProcedureState_PROCEDURE_STATE_DONE:
			return nil
		case metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED, metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED:
			return ErrProcedureRolledBack.With("procedure %d was rolled back: %s", id, p.GetError())
		}
		sleep.For(ctx, pause)
		if p, err = get(ctx, id); err != nil {
			return fmt.Errorf("the procedure may go on, see metactl procedure get %d: %w", id, err)
		}
	}
}
