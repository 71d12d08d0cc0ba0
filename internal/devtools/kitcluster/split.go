package kitcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ErrProcedureFailed means that a procedure has ended without its change.
var ErrProcedureFailed = errors.New("the procedure was not done")

// StartSplitOrMerge splits all regions of Table, or merges them again if they are split. It returns
// the id of the procedure. It retries while metasrv refuses, for example during another procedure.
func (c *Cluster) StartSplitOrMerge(ctx context.Context) (id uint64, err error) {
	err = c.awaitRegions(ctx, func(regions []*metasrvpb.RegionInfo) error {
		first, request := regions[0].GetRegionId(), &metasrvpb.StartProcedureRequest{}
		regions = slices.DeleteFunc(regions, func(r *metasrvpb.RegionInfo) bool { return r.GetTableName().GetTableName() != Table })
		if len(regions) > int(c.Regions) {
			request.Procedure = &metasrvpb.StartProcedureRequest_MergeRegions{MergeRegions: &metasrvpb.MergeRegions{RegionId: first}}
		} else {
			request.Procedure = &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: &metasrvpb.SplitRegion{RegionId: first}}
		}
		resp, err := c.Client.Metasrv().Cluster().StartProcedure(ctx, request)
		id = resp.GetProcedure().GetProcedureId()
		return err
	})
	return id, err
}

// AwaitProcedure waits until a procedure has ended. Unless it is done, the error is
// ErrProcedureFailed.
func (c *Cluster) AwaitProcedure(ctx context.Context, id uint64) error {
	var procedure *metasrvpb.Procedure
	err := c.Await(ctx, func(ctx context.Context) error {
		resp, err := c.Client.Metasrv().Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
		procedure = resp.GetProcedure()
		if err == nil && procedure.GetEndedAtMs() == 0 {
			return fmt.Errorf("the procedure has not ended: %v", procedure)
		}
		return err
	})
	if err == nil && procedure.GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return fmt.Errorf("%w: %v", ErrProcedureFailed, procedure)
	}
	return err
}
