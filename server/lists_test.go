package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv/auth"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// testList is a list RPC. entries is the name of the response field with the entries.
type testList struct {
	method  string
	req     proto.Message
	resp    proto.Message
	entries protoreflect.Name
	// always is set if the RPC always needs a limit.
	always bool
}

func lists() []testList {
	return []testList{
		{metasrvpb.Catalog_ListTables_FullMethodName, &metasrvpb.ListTablesRequest{AllStates: true, ByName: true}, &metasrvpb.ListTablesResponse{}, "tables", false},
		{metasrvpb.Catalog_ListCatalogs_FullMethodName, &metasrvpb.ListCatalogsRequest{}, &metasrvpb.ListCatalogsResponse{}, "catalogs", false},
		{metasrvpb.Catalog_ListSchemas_FullMethodName, &metasrvpb.ListSchemasRequest{}, &metasrvpb.ListSchemasResponse{}, "schemas", false},
		{metasrvpb.Catalog_ListTables_FullMethodName, &metasrvpb.ListTablesRequest{AllStates: true}, &metasrvpb.ListTablesResponse{}, "tables", false},
		{metasrvpb.Cluster_ListNodes_FullMethodName, &metasrvpb.ListNodesRequest{}, &metasrvpb.ListNodesResponse{}, "nodes", false},
		{metasrvpb.Cluster_ListRegions_FullMethodName, &metasrvpb.ListRegionsRequest{}, &metasrvpb.ListRegionsResponse{}, "regions", false},
		{metasrvpb.Cluster_ListProcedures_FullMethodName, &metasrvpb.ListProceduresRequest{Ended: true}, &metasrvpb.ListProceduresResponse{}, "procedures", false},
		{metasrvpb.Cluster_ListGroups_FullMethodName, &metasrvpb.ListGroupsRequest{}, &metasrvpb.ListGroupsResponse{}, "groups", false},
		{metasrvpb.Scheduler_ListDecisions_FullMethodName, &metasrvpb.ListDecisionsRequest{}, &metasrvpb.ListDecisionsResponse{}, "decisions", false},
		{metasrvpb.Cluster_ListLoads_FullMethodName, &metasrvpb.ListLoadsRequest{}, &metasrvpb.ListLoadsResponse{}, "regions", false},
		{metasrvpb.Lock_ListLocks_FullMethodName, &metasrvpb.ListLocksRequest{}, &metasrvpb.ListLocksResponse{}, "names", true},
		{metasrvpb.Maintenance_Sessions_FullMethodName, &metasrvpb.SessionsRequest{Limit: 100}, &metasrvpb.SessionsResponse{}, "sessions", true},
		{metasrvpb.Maintenance_ListTableProtections_FullMethodName, &metasrvpb.ListTableProtectionsRequest{}, &metasrvpb.ListTableProtectionsResponse{}, "tables", true},
		{metasrvpb.Auth_ListTokens_FullMethodName, &metasrvpb.ListTokensRequest{}, &metasrvpb.ListTokensResponse{}, "tokens", false},
		{metasrvpb.Cluster_ListEvents_FullMethodName, &metasrvpb.ListEventsRequest{Kind: "table"}, &metasrvpb.ListEventsResponse{}, "events", false},
		{metasrvpb.Audit_ListCalls_FullMethodName, &metasrvpb.ListCallsRequest{}, &metasrvpb.ListCallsResponse{}, "calls", false},
		{metasrvpb.Maintenance_Quarantine_FullMethodName, &metasrvpb.QuarantineRequest{}, &metasrvpb.QuarantineResponse{}, "unknown", false},
	}
}

// call gets a page, or all entries if limit is 0. It returns the identities of the entries, and the
// token of the next page.
func (l testList) call(t *testing.T, m *testMemberServer, limit uint32, token string) (ids []string, next string, err error) {
	t.Helper()
	req, resp := proto.Clone(l.req).ProtoReflect(), proto.Clone(l.resp).ProtoReflect()
	if limit > 0 {
		req.Set(req.Descriptor().Fields().ByName("limit"), protoreflect.ValueOfUint32(limit))
	}
	req.Set(req.Descriptor().Fields().ByName("page_token"), protoreflect.ValueOfString(token))
	if err := m.conn.Invoke(timeout(t), l.method, req.Interface(), resp.Interface()); err != nil {
		return nil, "", err
	}
	list := resp.Get(resp.Descriptor().Fields().ByName(l.entries)).List()
	for i := range list.Len() {
		ids = append(ids, identity(list.Get(i).Message()))
	}
	return ids, resp.Get(resp.Descriptor().Fields().ByName("next_page_token")).String(), nil
}

// identity returns a part of an entry that identifies the entry and doesn't change.
func identity(m protoreflect.Message) string {
	switch m := m.Interface().(type) {
	case *metasrvpb.Node:
		return fmt.Sprint(m.GetPeer().GetId())
	case *metasrvpb.GroupInfo:
		return m.GetStatus().GetName()
	case *metasrvpb.SchemaInfo:
		return m.GetCatalogName() + "." + m.GetSchemaName()
	case *metasrvpb.UnknownReplica:
		return fmt.Sprint(m.GetNodeId(), m.GetReplicaId())
	}
	return m.Get(m.Descriptor().Fields().ByNumber(1)).String()
}

// startPopulated starts a metasrv leader with at least three entries in each list.
func startPopulated(t *testing.T, prepare func(*Server)) *testMemberServer {
	t.Helper()
	m := startPrepared(t, prepare)
	m.lead(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	propose := func(kind storagepb.CommandKind, payload proto.Message) {
		t.Helper()
		if _, err := m.node.Propose(timeout(t), state.Proposal{Kind: kind, Payload: payload}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		m.createTable(t, fmt.Sprintf("t%d", 9-i), a, b)
		name := fmt.Sprint("x", 3-i)
		propose(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: name})
		// Keys and names sort differently: '-' is before '/'.
		for _, schema := range []string{"s", "s-"} {
			propose(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{CatalogName: name, SchemaName: schema})
		}
		propose(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: uint64(10 + i), Addr: "127.0.0.1:1"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: name, Group: name},
		})
		propose(storagepb.CommandKind_COMMAND_KIND_CLAIM, &storagepb.Claim{
			Kind: storagepb.ClaimKind_CLAIM_KIND_LOCK, Name: []byte(name), TtlMs: 3_600_000,
		})
		propose(storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, &storagepb.OpenSession{})
		propose(storagepb.CommandKind_COMMAND_KIND_CREATE_TOKEN, &storagepb.CreateToken{
			Hash: auth.Hash(name), Token: &metasrvpb.Token{Name: name, Role: auth.Admin},
		})
		propose(storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, &storagepb.RecordCalls{
			Member: "m", Run: 1, First: uint64(i + 1), Calls: []*metasrvpb.AuditedCall{{TimeMs: int64(i + 1), Who: name}},
		})
		if _, err := m.cluster().StartProcedure(timeout(t), &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: uint64(10 + i)}},
		}); err != nil {
			t.Fatal(err)
		}
	}
	propose(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: "x1-"})
	propose(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{CatalogName: "x1-", SchemaName: "s"})
	m.decide(t, moveOf(1, proposed), moveOf(2, admitted), moveOf(3, proposed))
	awaitEvents(t, m.Server)
	m.loads.Store.CatchUp(timeout(t), func(_ context.Context, req *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		if req.GetAfter() > 0 {
			return &peerpb.LoadsResponse{}, nil
		}
		loads := &peerpb.TableLoads{TableIds: []uint64{1024, 1025, 1027}, Regions: []uint32{1, 2, 1}, Loads: make([]byte, 4*4)}
		return &peerpb.LoadsResponse{Records: []*peerpb.LoadRecord{
			{Number: 1, End: 600, Part: &peerpb.LoadRecord_Tables{Tables: loads}},
		}}, nil
	})
	// The nodes report these replicas for the first table, which doesn't have them.
	for _, d := range []*testDatanode{a, b} {
		d.beat(t, &metasrvpb.RegionStat{RegionId: 1024 << 32, ReplicaId: 15 + d.id}, &metasrvpb.RegionStat{RegionId: 1024<<32 + 1, ReplicaId: 13 + d.id})
	}
	return m
}

// All pages of a list together must have the same entries as one response with the whole list.
func TestEveryListHasPages(t *testing.T) {
	m := startPopulated(t, func(*Server) {})
	for _, l := range lists() {
		all, _, err := l.call(t, m, 0, "")
		if err != nil || len(all) < 3 {
			t.Errorf("%s: %v, %v; the test needs three entries", l.method, all, err)
			continue
		}
		for _, limit := range []uint32{1, 2, 100} {
			var paged []string
			pages := 0
			for token := ""; pages == 0 || token != ""; pages++ {
				var page []string
				if page, token, err = l.call(t, m, limit, token); err != nil {
					t.Fatalf("%s: %v", l.method, err)
				}
				paged = append(paged, page...)
			}
			if r, ok := l.req.(*metasrvpb.ListTablesRequest); ok && !r.GetByName() { // pages are sorted by id
				slices.Sort(paged)
				slices.Sort(all)
			}
			if !slices.Equal(paged, all) || limit == 1 && pages < 2 {
				t.Errorf("%s in %d pages of %d: %v, want %v", l.method, pages, limit, paged, all)
			}
		}
		if _, _, err := l.call(t, m, 1, "!"); refusalOf(err) != invalid("page_token") {
			t.Errorf("%s with a wrong token: %v", l.method, err)
		}
	}
}

// If a list is too large for one response, a request for the whole list must fail. Its pages must
// still work.
func TestListsAreBoundedByBytes(t *testing.T) {
	m := startPopulated(t, func(s *Server) { s.budget.MaxBytes, s.budget.PageBytes = 20, 1 })
	for _, l := range lists() {
		all, _, err := l.call(t, m, 0, "")
		if want := (refusal{Code: codes.ResourceExhausted, Reason: "TOO_LARGE"}); !l.always && refusalOf(err) != want {
			t.Errorf("%s as a whole: %v, %v", l.method, all, err)
		}
		page, next, err := l.call(t, m, 100, "")
		if err != nil || len(page) == 0 || next == "" {
			t.Errorf("%s: page %v, token %q, %v; want a short page and a token", l.method, page, next, err)
		}
	}
	_, err := m.router().Route(timeout(t), &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{tableName("t9")}})
	wantRefusal(t, err, refusal{Code: codes.ResourceExhausted, Reason: "TOO_LARGE"})
}

// Each list of the protocol must have the fields for pages.
func TestListsOfTheProtocolHavePages(t *testing.T) {
	bounded := []protoreflect.Name{"ListMembersRequest"} // its size is limited by the configuration of raft
	known := map[string]bool{}
	for _, l := range lists() {
		known[l.method] = true
	}
	for _, file := range []protoreflect.FileDescriptor{
		metasrvpb.File_metasrv_v1_audit_proto, metasrvpb.File_metasrv_v1_auth_proto, metasrvpb.File_metasrv_v1_catalog_proto,
		metasrvpb.File_metasrv_v1_cluster_proto, metasrvpb.File_metasrv_v1_lock_proto, metasrvpb.File_metasrv_v1_maintenance_proto,
		metasrvpb.File_metasrv_v1_scheduler_proto,
	} {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				name := fmt.Sprintf("/%s/%s", service.FullName(), method.Name())
				if strings.HasPrefix(string(method.Name()), "List") && !slices.Contains(bounded, method.Input().Name()) && !known[name] {
					t.Errorf("%s is not among the lists with pages", name)
				}
			}
		}
	}
}

// endsAfter is a context that ends after a number of calls of Err.
type endsAfter struct {
	context.Context
	calls int
}

func (c *endsAfter) Err() error {
	if c.calls--; c.calls < 0 {
		return context.Canceled
	}
	return nil
}

// A list must end when its caller has gone.
func TestListsEndWithTheirContext(t *testing.T) {
	m := startLeader(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	for i := range 2 * respond.ContextCheckPeriod {
		m.createTable(t, fmt.Sprint("t", i), a, b)
	}
	for name, list := range map[string]func(context.Context) error{
		"tables": func(ctx context.Context) error {
			_, err := m.services.catalog.ListTables(ctx, &metasrvpb.ListTablesRequest{})
			return err
		},
		"regions": func(ctx context.Context) error {
			_, err := m.services.cluster.ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
			return err
		},
	} {
		const many = 1 << 20
		ctx := &endsAfter{Context: t.Context(), calls: many}
		if err := list(ctx); err != nil {
			t.Fatal(err)
		}
		checks := many - ctx.calls
		if checks < 3 { // one check before the list begins, the others between tables
			t.Errorf("the list of %s checked %d times whether its caller still waits", name, checks)
		}
		// The caller is gone only at the last check.
		if err := list(&endsAfter{Context: t.Context(), calls: checks - 1}); !errors.Is(err, context.Canceled) {
			t.Errorf("the list of %s without its caller: %v", name, err)
		}
	}
}

// awaitEvents waits until the metasrv leader s has stored the events of all changes so far.
func awaitEvents(t *testing.T, s *Server) {
	t.Helper()
	eventually(t, "the events are stored", func() bool { return s.member.Term().Events.Flush(t.Context()) == nil })
}
