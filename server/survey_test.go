package server

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Each call that looks at the whole cluster must wait while others of its method run. It must not
// wait for other methods.
func TestSurveysWaitForTheirMethod(t *testing.T) {
	m := startPrepared(t, func(*services) {})
	m.lead(t)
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
		metasrvpb.Cluster_GetLoad_FullMethodName:         &metasrvpb.GetLoadRequest{},
		metasrvpb.Scheduler_ExplainRegion_FullMethodName: &metasrvpb.ExplainRegionRequest{RegionId: 1},
	} {
		waits := func(ctx context.Context) bool {
			// Any message can be decoded as an empty one.
			return status.Code(m.conn.Invoke(ctx, method, req, &metasrvpb.StatusRequest{})) == codes.DeadlineExceeded
		}
		for range surveysAtOnce + 1 {
			if waits(timeout(t)) {
				t.Fatalf("%s waits for other methods, or for calls that have ended", method)
			}
		}
		for range surveysAtOnce {
			if _, err := m.services.surveys.enter(timeout(t), method); err != nil {
				t.Fatal(err)
			}
		}
		impatient, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if !waits(impatient) {
			t.Errorf("%s doesn't wait for %d others", method, surveysAtOnce)
		}
		cancel()
	}
}

// Whole lists may wait long for the turn. Meanwhile, pages of the same list must be answered.
func TestPagesPassListsThatWaitForTheTurn(t *testing.T) {
	m := startPrepared(t, func(s *services) { s.answers.large = 4 << 10 })
	m.lead(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	for i := range 20 {
		m.createTable(t, fmt.Sprint("t", i), a, b)
	}
	if err := m.services.answers.await(t.Context()); err != nil {
		t.Fatal(err)
	}
	var listing sync.WaitGroup
	defer listing.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range surveysAtOnce {
		listing.Go(func() { _, _ = m.cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{}) })
	}
	eventually(t, "the whole lists wait", func() bool { return m.services.answers.waiting.Load() == surveysAtOnce })
	if _, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{Limit: 1}); err != nil {
		t.Errorf("a page: %v", err)
	}
}
