package main

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Hash responds like a member. Each member has executed one entry less than the member before it.
func (f fakeMaintenance) Hash(context.Context, *metasrvpb.HashRequest) (*metasrvpb.HashResponse, error) {
	index := uint64(1200 - f.index)
	resp := &metasrvpb.HashResponse{
		Present: &metasrvpb.StateHash{Index: index, Hash: index}, Build: "v0.1.0/1", ComparedIndex: 1024,
		Earlier: []*metasrvpb.StateHash{{Index: 768, Hash: 0x768}, {Index: 1024, Hash: 0x1024}},
	}
	if f.cluster.state == "broken" && f.index == 2 {
		resp.Earlier[1].Hash = 0xbad
	}
	if f.cluster.state == "young" {
		resp.Earlier, resp.ComparedIndex = nil, 0
	}
	if f.index == 2 {
		switch f.cluster.state {
		case "waiting":
			return &metasrvpb.HashResponse{Build: "v0.1.0/1"}, nil
		case "fed":
			resp.Earlier, resp.ComparedIndex = nil, 0
		}
	}
	return resp, nil
}

// Quarantine returns one page for each of three datanodes. The second datanode is silent.
func (f fakeMaintenance) Quarantine(_ context.Context, r *metasrvpb.QuarantineRequest) (*metasrvpb.QuarantineResponse, error) {
	resp := &metasrvpb.QuarantineResponse{
		Header: f.header(), Quarantined: f.cluster.state == "broken", Origin: "restored from backup.snap", SinceMs: fakeCreated,
	}
	switch r.PageToken {
	case "":
		resp.Unknown = []*metasrvpb.UnknownReplica{{NodeId: 1, RegionId: 1030 << 32, ReplicaId: 7, Reason: "its table is unknown"}}
		resp.NextPageToken = "1"
	case "1":
		resp.SilentNodes, resp.NextPageToken = []uint64{2}, "2"
	default:
		resp.Unknown = []*metasrvpb.UnknownReplica{{NodeId: 3, RegionId: 1030 << 32, ReplicaId: 8,
			Reason: "it is kept, because it may be the last copy of rows", Kept: true}}
		if resp.Quarantined {
			resp.Report = fakeRestoreReport()
		}
	}
	return resp, nil
}

// fakeRestoreReport has a table in each state.
func fakeRestoreReport() *metasrvpb.RestoreReport {
	name := func(table string) *metasrvpb.TableName {
		return &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: table}
	}
	return &metasrvpb.RestoreReport{WaitingRegions: 2, OrphanedTables: 1, ReportedNodes: 2, UnregisteredNodes: []uint64{5}, Tables: []*metasrvpb.RestoredTable{
		{
			TableId: 1024, TableName: name("cpu"), State: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_WAITING, Regions: 4, WaitingRegions: 2,
			WaitsFor: "a report of node 2", WouldLose: "rows of 2 regions that only the missing replicas have",
		},
		{
			TableId: 1030, State: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ORPHANED, CreatedLater: true,
			WaitsFor: "a person, because no datanode has its definition", WouldLose: "all rows of 1 region on node 3",
		},
		{TableId: 1025, TableName: name("old"), State: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DROPPED},
		{TableId: 1026, TableName: name("mem"), State: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ADOPTED, Regions: 4,
			ChangedRegions: 3, AdoptedReplicas: 1},
		{TableId: 1029, TableName: name("net"), State: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ADOPTED, Regions: 1, CreatedLater: true},
		{TableId: 1027, TableName: name("disk"), State: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_UNCHANGED, Regions: 1},
	}}
}

// EndQuarantine leaves the tables of fakeRestoreReport waiting, unless their loss is accepted.
func (f fakeMaintenance) EndQuarantine(_ context.Context, r *metasrvpb.EndQuarantineRequest) (*metasrvpb.EndQuarantineResponse, error) {
	left := &metasrvpb.RestoreReport{}
	accepted := func(table uint64) bool {
		return r.AcceptDataLoss && (len(r.TableIds) == 0 || slices.Contains(r.TableIds, table))
	}
	if !accepted(1024) {
		left.WaitingRegions = 2
	}
	if !accepted(1030) {
		left.OrphanedTables = 1
	}
	return &metasrvpb.EndQuarantineResponse{Header: f.header(), Report: left}, nil
}

// Snapshot sends a part of a snapshot, and then fails as if its member had ended.
func (f fakeMaintenance) Snapshot(_ *metasrvpb.SnapshotRequest, s grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]) error {
	if err := s.Send(&metasrvpb.SnapshotResponse{TotalBytes: 1000, Chunk: []byte("part")}); err != nil {
		return err
	}
	return status.Error(codes.Unavailable, "the member is stopping")
}

func (f fakeMaintenance) AddMember(context.Context, *metasrvpb.AddMemberRequest) (*metasrvpb.AddMemberResponse, error) {
	return &metasrvpb.AddMemberResponse{Header: f.header(), ConfigurationIndex: 7}, nil
}

func (f fakeMaintenance) RemoveMember(_ context.Context, r *metasrvpb.RemoveMemberRequest) (*metasrvpb.RemoveMemberResponse, error) {
	f.cluster.dropped = append(f.cluster.dropped, r.GetId())
	return &metasrvpb.RemoveMemberResponse{Header: f.header(), ConfigurationIndex: 8}, nil
}

func (f fakeMaintenance) Sessions(context.Context, *metasrvpb.SessionsRequest) (*metasrvpb.SessionsResponse, error) {
	return &metasrvpb.SessionsResponse{
		TtlMs: 600_000, ConfiguredTtlMs: 60_000, Open: 2, Sessions: []*metasrvpb.SessionInfo{
			{Session: 3, IdleMs: 1500, Results: 2, ResultBytes: 80}, {Session: 9, IdleMs: 590_000, Results: 1, ResultBytes: 2048},
		},
	}, nil
}

func (f fakeMaintenance) ConfigureSessions(
	_ context.Context, r *metasrvpb.ConfigureSessionsRequest,
) (*metasrvpb.ConfigureSessionsResponse, error) {
	if r.GetTtlMs() < 10_000 {
		return nil, ctltest.StatusOf(codes.InvalidArgument,
			metasrv.InvalidArgument("ttl_ms", "sessions can be forgotten from 10s to 168h0m0s after their last use, not %d ms", r.GetTtlMs()))
	}
	return &metasrvpb.ConfigureSessionsResponse{}, nil
}
