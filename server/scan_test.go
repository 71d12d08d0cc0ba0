package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/api/store"
)

// Each call that looks at the whole cluster must wait while others of its method run. It must not
// wait for other methods.
func TestScansWaitForTheirMethod(t *testing.T) {
	t.Parallel()
	m := startPrepared(t, func(*Server) {})
	m.lead(t)
	many := &metasrvpb.BatchPutRequest{}
	for i := range store.ScanThresholdKeys + 1 {
		many.Kvs = append(many.Kvs, &metasrvpb.KeyValue{Key: fmt.Append(nil, "k", i)})
	}
	if _, err := m.store().BatchPut(timeout(t), many); err != nil {
		t.Fatal(err)
	}
	count := &metasrvpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}
	for method, req := range map[string]any{
		metasrvpb.Cluster_ListRegions_FullMethodName:     &metasrvpb.ListRegionsRequest{},
		metasrvpb.Cluster_GetRegion_FullMethodName:       &metasrvpb.GetRegionRequest{RegionId: 1},
		metasrvpb.Cluster_ListNodes_FullMethodName:       &metasrvpb.ListNodesRequest{},
		metasrvpb.Cluster_GetNode_FullMethodName:         &metasrvpb.GetNodeRequest{NodeId: 1},
		metasrvpb.Cluster_Stats_FullMethodName:           &metasrvpb.StatsRequest{},
		metasrvpb.Cluster_ListProcedures_FullMethodName:  &metasrvpb.ListProceduresRequest{},
		metasrvpb.Cluster_GetProcedure_FullMethodName:    &metasrvpb.GetProcedureRequest{ProcedureId: 1},
		metasrvpb.Cluster_ListGroups_FullMethodName:      &metasrvpb.ListGroupsRequest{},
		metasrvpb.Cluster_ListLoads_FullMethodName:       &metasrvpb.ListLoadsRequest{},
		metasrvpb.Cluster_GetTopLoad_FullMethodName:      &metasrvpb.GetTopLoadRequest{},
		metasrvpb.Cluster_GetTableStats_FullMethodName:   &metasrvpb.GetTableStatsRequest{},
		metasrvpb.Cluster_GetHeatMap_FullMethodName:      &metasrvpb.GetHeatMapRequest{},
		metasrvpb.Cluster_GetLoad_FullMethodName:         &metasrvpb.GetLoadRequest{},
		metasrvpb.Scheduler_ExplainRegion_FullMethodName: &metasrvpb.ExplainRegionRequest{RegionId: 1},
		metasrvpb.Cluster_StartProcedure_FullMethodName:  &metasrvpb.StartProcedureRequest{},
		metasrvpb.Maintenance_Quarantine_FullMethodName:  &metasrvpb.QuarantineRequest{},
		metasrvpb.Auth_ListTokens_FullMethodName:         &metasrvpb.ListTokensRequest{},
		metasrvpb.Cluster_ListEvents_FullMethodName:      &metasrvpb.ListEventsRequest{},
		metasrvpb.Audit_ListCalls_FullMethodName:         &metasrvpb.ListCallsRequest{},
		metasrvpb.Store_Range_FullMethodName:             count,
		metasrvpb.Store_Txn_FullMethodName:               &metasrvpb.TxnRequest{Success: []*metasrvpb.TxnOp{{Op: &metasrvpb.TxnOp_Range{Range: count}}}},
	} {
		waits := func(ctx context.Context) bool {
			// Any message can be decoded as an empty one.
			return status.Code(m.conn.Invoke(ctx, method, req, &metasrvpb.StatusRequest{})) == codes.DeadlineExceeded
		}
		for range admit.MaxConcurrentScans() + 1 {
			if waits(timeout(t)) {
				t.Fatalf("%s waits for other methods, or for calls that have ended", method)
			}
		}
		for range admit.MaxConcurrentScans() {
			if _, err := m.member.ScanLimiter.Acquire(timeout(t), method, admit.MaxConcurrentScans()); err != nil {
				t.Fatal(err)
			}
		}
		shortCtx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if !waits(shortCtx) {
			t.Errorf("%s doesn't wait for %d others", method, admit.MaxConcurrentScans())
		}
		cancel()
	}
	count.Key = []byte("k9")
	if _, err := m.store().Range(timeout(t), count); err != nil {
		t.Errorf("counting a few keys: %v", err)
	}
}

// A backup keeps an old state in memory until the client has read it, and a debug bundle keeps
// profiles.
func TestBackupsAndBundlesWaitForOthers(t *testing.T) {
	m := startPrepared(t, func(*Server) {})
	m.lead(t)
	for _, method := range []string{metasrvpb.Maintenance_Snapshot_FullMethodName, metasrvpb.Maintenance_Debug_FullMethodName} {
		first := func(ctx context.Context) error {
			stream, err := m.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
			if err != nil {
				return err
			}
			return errors.Join(stream.SendMsg(&emptypb.Empty{}), stream.RecvMsg(&emptypb.Empty{}))
		}
		var leave func()
		for range admit.MaxConcurrentDownloads {
			var err error
			if leave, err = m.member.ScanLimiter.Acquire(timeout(t), method, admit.MaxConcurrentDownloads); err != nil {
				t.Fatal(err)
			}
		}
		shortCtx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		wantWaited(t, method, first(shortCtx))
		cancel()
		leave()
		if err := first(timeout(t)); err != nil {
			t.Errorf("%s after another one has ended: %v", method, err)
		}
	}
}

// Whole lists may wait long for the slot. Meanwhile, pages of the same list must be served.
func TestPagesPassListsThatWaitForTheSlot(t *testing.T) {
	m := startPrepared(t, func(s *Server) { s.budget.LargeBytes = 4 << 10 })
	m.lead(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	for i := range 20 {
		m.createTable(t, fmt.Sprint("t", i), a, b)
	}
	if err := m.budget.LargeSlot.Acquire(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	var listing sync.WaitGroup
	defer listing.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range admit.MaxConcurrentScans() {
		listing.Go(func() { _, _ = m.cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{}) })
	}
	eventually(t, "the whole lists wait", func() bool { return int(m.budget.LargeSlot.QueueLength()) == admit.MaxConcurrentScans() })
	if _, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{Limit: 1}); err != nil {
		t.Errorf("a page: %v", err)
	}
}
