package client

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// methodKind says how an RPC may be retried.
type methodKind int

const (
	// once: the RPC is unknown to this version. It is retried only if it certainly was not
	// executed.
	once methodKind = iota
	// read: executing the RPC twice changes nothing.
	read
	// write: the RPC is executed at most once, under a request id that the client sets.
	write
	// repeatable: a write that can be executed twice without harm, so it gets no request id.
	repeatable
	// stream: Invoke does not retry streams.
	stream
)

// methods has the kind of every RPC in metasrv.v1. TestMethodsAreComplete fails if an RPC is
// missing.
//
// A request id costs the cluster two more records. So only those writes get one whose second
// execution would have another effect: creates, drops, alterations, transactions, CompareAndPut,
// MoveValue, DeleteRange, and puts that return previous pairs. Puts and deletions of named keys get
// one only with Once, because repeating them writes the same state. Registrations have a token of
// their own. Maintenance RPCs can be repeated.
var methods = map[string]methodKind{
	metasrvpb.Catalog_CreateCatalog_FullMethodName: write,
	metasrvpb.Catalog_GetCatalog_FullMethodName:    read,
	metasrvpb.Catalog_ListCatalogs_FullMethodName:  read,
	metasrvpb.Catalog_DropCatalog_FullMethodName:   write,
	metasrvpb.Catalog_CreateSchema_FullMethodName:  write,
	metasrvpb.Catalog_GetSchema_FullMethodName:     read,
	metasrvpb.Catalog_ListSchemas_FullMethodName:   read,
	metasrvpb.Catalog_DropSchema_FullMethodName:    write,
	metasrvpb.Catalog_GetTable_FullMethodName:      read,
	metasrvpb.Catalog_ListTables_FullMethodName:    read,
	metasrvpb.Catalog_AlterTable_FullMethodName:    write,
	metasrvpb.Catalog_RenameTable_FullMethodName:   write,
	metasrvpb.Catalog_CommitTable_FullMethodName:   write,
	metasrvpb.Catalog_AbortTable_FullMethodName:    write,
	metasrvpb.Catalog_Watch_FullMethodName:         stream,

	metasrvpb.Router_Create_FullMethodName: write,
	metasrvpb.Router_Route_FullMethodName:  read,
	metasrvpb.Router_Delete_FullMethodName: write,
	metasrvpb.Router_Watch_FullMethodName:  stream,

	metasrvpb.Store_Range_FullMethodName:         read,
	metasrvpb.Store_Put_FullMethodName:           write,
	metasrvpb.Store_BatchGet_FullMethodName:      read,
	metasrvpb.Store_BatchPut_FullMethodName:      write,
	metasrvpb.Store_BatchDelete_FullMethodName:   write,
	metasrvpb.Store_CompareAndPut_FullMethodName: write,
	metasrvpb.Store_DeleteRange_FullMethodName:   write,
	metasrvpb.Store_MoveValue_FullMethodName:     write,
	metasrvpb.Store_Txn_FullMethodName:           write,
	metasrvpb.Store_Watch_FullMethodName:         stream,

	metasrvpb.Lock_Lock_FullMethodName:   write,
	metasrvpb.Lock_Unlock_FullMethodName: repeatable,
	// If the id of a new holder is lost, the holder expires after its TTL.
	metasrvpb.Lock_OpenHolder_FullMethodName:  repeatable,
	metasrvpb.Lock_KeepHolder_FullMethodName:  repeatable,
	metasrvpb.Lock_CloseHolder_FullMethodName: repeatable,
	metasrvpb.Lock_ListLocks_FullMethodName:   read,

	metasrvpb.Election_Campaign_FullMethodName: repeatable,
	metasrvpb.Election_Proclaim_FullMethodName: write,
	metasrvpb.Election_Resign_FullMethodName:   repeatable,
	metasrvpb.Election_Leader_FullMethodName:   read,
	metasrvpb.Election_Observe_FullMethodName:  stream,

	metasrvpb.Cluster_Status_FullMethodName:      read,
	metasrvpb.Cluster_ListMembers_FullMethodName: read,
	metasrvpb.Cluster_WatchNodes_FullMethodName:  stream,
	metasrvpb.Cluster_ListNodes_FullMethodName:   read,
	metasrvpb.Cluster_GetNode_FullMethodName:     read,
	metasrvpb.Cluster_ListRegions_FullMethodName: read,
	metasrvpb.Cluster_Stats_FullMethodName:       read,
	// If the id of a new session is lost, one small record stays behind.
	metasrvpb.Cluster_OpenSession_FullMethodName:  repeatable,
	metasrvpb.Cluster_CloseSession_FullMethodName: repeatable,
	metasrvpb.Cluster_GetConfig_FullMethodName:    read,
	metasrvpb.Cluster_Configure_FullMethodName:    write,

	metasrvpb.Cluster_GetRegion_FullMethodName:        read,
	metasrvpb.Cluster_StartProcedure_FullMethodName:   write,
	metasrvpb.Cluster_ListProcedures_FullMethodName:   read,
	metasrvpb.Cluster_GetProcedure_FullMethodName:     read,
	metasrvpb.Cluster_CancelProcedure_FullMethodName:  write,
	metasrvpb.Cluster_UndrainNode_FullMethodName:      write,
	metasrvpb.Cluster_ListGroups_FullMethodName:       read,
	metasrvpb.Cluster_ListLoads_FullMethodName:        read,
	metasrvpb.Cluster_ElectGroupWriter_FullMethodName: write,
	metasrvpb.Cluster_GetLoad_FullMethodName:          read,

	metasrvpb.Scheduler_GetScheduler_FullMethodName:       read,
	metasrvpb.Scheduler_ConfigureScheduler_FullMethodName: write,
	metasrvpb.Scheduler_ListDecisions_FullMethodName:      read,
	metasrvpb.Scheduler_GetDecision_FullMethodName:        read,
	metasrvpb.Scheduler_ReviewDecision_FullMethodName:     write,
	metasrvpb.Scheduler_ReportDecision_FullMethodName:     write,
	metasrvpb.Scheduler_ExplainRegion_FullMethodName:      read,

	metasrvpb.Auth_CreateToken_FullMethodName:   write,
	metasrvpb.Auth_ListTokens_FullMethodName:    read,
	metasrvpb.Auth_RevokeToken_FullMethodName:   write,
	metasrvpb.Auth_ConfirmTokens_FullMethodName: write,
	metasrvpb.Auth_RequireAuth_FullMethodName:   write,
	metasrvpb.Audit_ListCalls_FullMethodName:    read,

	metasrvpb.Maintenance_Snapshot_FullMethodName: stream,
	metasrvpb.Maintenance_Debug_FullMethodName:    stream,
	// These RPCs change nothing when they are executed again.
	metasrvpb.Maintenance_Hash_FullMethodName:               read,
	metasrvpb.Maintenance_Sessions_FullMethodName:           read,
	metasrvpb.Maintenance_ConfigureSessions_FullMethodName:  repeatable,
	metasrvpb.Maintenance_AddMember_FullMethodName:          repeatable,
	metasrvpb.Maintenance_PromoteMember_FullMethodName:      repeatable,
	metasrvpb.Maintenance_RemoveMember_FullMethodName:       repeatable,
	metasrvpb.Maintenance_UpdateMember_FullMethodName:       repeatable,
	metasrvpb.Maintenance_TransferLeadership_FullMethodName: repeatable,
	metasrvpb.Maintenance_Quarantine_FullMethodName:         read,
	metasrvpb.Maintenance_EndQuarantine_FullMethodName:      repeatable,

	metasrvpb.Heartbeat_Heartbeat_FullMethodName: stream,
	metasrvpb.Heartbeat_AskLeader_FullMethodName: read,
}

// leaderOnly has the reads of data that only the metasrv leader knows.
var leaderOnly = map[string]bool{
	metasrvpb.Cluster_ListMembers_FullMethodName: true, // which members are silent
	metasrvpb.Cluster_ListNodes_FullMethodName:   true,
	metasrvpb.Cluster_GetNode_FullMethodName:     true,
	metasrvpb.Cluster_ListRegions_FullMethodName: true,
	metasrvpb.Cluster_ListGroups_FullMethodName:  true,
	metasrvpb.Cluster_ListLoads_FullMethodName:   true,
	metasrvpb.Cluster_Stats_FullMethodName:       true,

	metasrvpb.Cluster_GetRegion_FullMethodName:      true,
	metasrvpb.Cluster_ListProcedures_FullMethodName: true,
	metasrvpb.Cluster_GetProcedure_FullMethodName:   true,
	metasrvpb.Cluster_GetLoad_FullMethodName:        true,

	metasrvpb.Scheduler_GetScheduler_FullMethodName:  true,
	metasrvpb.Scheduler_ExplainRegion_FullMethodName: true,
}

// firstAsked selects the member that a call asks first.
func (c *Client) firstAsked(method string, kind methodKind, request proto.Message) first {
	stale := isStale(request)
	switch {
	case !stale && (kind != read || leaderOnly[method] || c.cfg.ReadFrom == ReadFromLeader):
		return firstLeader
	case c.cfg.ReadFrom == ReadFromNearest:
		return firstNearest
	}
	return firstInTurn
}

// methodKindOf returns how a request may be retried. For some RPCs this depends on the request.
//
// Writing the same value again changes nothing, so such a write needs no request id. But if its
// response is lost and the client repeats it, other clients may see this value, then a later value,
// and then this value again. To exclude that, callers use Once or a transaction with a comparison.
func methodKindOf(method string, request proto.Message, opts []grpc.CallOption) methodKind {
	kind := methods[method]
	if kind != write || headerOf(request).GetRequestId() != nil || slices.ContainsFunc(opts, isOnce) {
		return kind
	}
	switch r := request.(type) {
	case *metasrvpb.LockRequest:
		if r.GetHolder() != 0 { // a second request creates no second claim
			return repeatable
		}
	case *metasrvpb.PutRequest:
		if !r.GetPrevKv() {
			return repeatable
		}
	case *metasrvpb.BatchPutRequest:
		if !r.GetPrevKv() {
			return repeatable
		}
	case *metasrvpb.BatchDeleteRequest:
		if !r.GetPrevKv() {
			return repeatable
		}
	case *metasrvpb.ReportDecisionRequest: // a repeated report changes nothing
		return repeatable
	case *metasrvpb.TxnRequest:
		if readsOnly(r) {
			return read
		}
	}
	return kind
}

// readsOnly reports whether a transaction has no writes.
func readsOnly(r *metasrvpb.TxnRequest) bool {
	for _, list := range [][]*metasrvpb.TxnOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			if op.GetRange() == nil {
				return false
			}
		}
	}
	return true
}

// Once returns a call option for Store.Put, BatchPut and BatchDelete. With it, the write is
// executed at most once, even if its response is lost. This costs the cluster two more records.
func Once() grpc.CallOption { return onceOption{} }

type onceOption struct{ grpc.EmptyCallOption }

func isOnce(o grpc.CallOption) bool {
	_, ok := o.(onceOption)
	return ok
}

const headerField = protoreflect.Name("header")

// headerOf returns the request header of m, nil if m has none.
func headerOf(m proto.Message) *metasrvpb.RequestHeader {
	r := m.ProtoReflect()
	fd := r.Descriptor().Fields().ByName(headerField)
	if fd == nil || !r.Has(fd) {
		return nil
	}
	header, _ := r.Get(fd).Message().Interface().(*metasrvpb.RequestHeader)
	return header
}

// isStale reports whether any member may answer the request.
func isStale(m proto.Message) bool {
	return headerOf(m).GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE
}

// withHeader returns a copy of m with its own request header, and that header. The copy shares all
// other fields with m. m does not change. The header is nil if messages of this type have none.
func withHeader(m proto.Message) (proto.Message, *metasrvpb.RequestHeader) {
	src := m.ProtoReflect()
	fd := src.Descriptor().Fields().ByName(headerField)
	if fd == nil || fd.Message() == nil ||
		fd.Message().FullName() != (*metasrvpb.RequestHeader)(nil).ProtoReflect().Descriptor().FullName() {
		return m, nil
	}
	header := &metasrvpb.RequestHeader{}
	if h := headerOf(m); h != nil {
		header = proto.CloneOf(h)
	}
	dst := src.New()
	src.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		dst.Set(f, v)
		return true
	})
	dst.SetUnknown(src.GetUnknown())
	dst.Set(fd, protoreflect.ValueOfMessage(header.ProtoReflect()))
	return dst.Interface(), header
}
