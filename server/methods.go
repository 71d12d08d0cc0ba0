package server

import (
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// access says which members may answer an RPC.
type access int

const (
	// accessWrite is for RPCs that change the state. Only the metasrv leader answers them. It is
	// the default for an RPC that is missing in methods.
	accessWrite access = iota
	// accessRead is for RPCs that read the state. The read level decides which members may answer.
	accessRead
	// accessAny is for RPCs that every member answers.
	accessAny
	// accessHeartbeat is for the heartbeat stream. Only the metasrv leader serves it, from the
	// first message on.
	accessHeartbeat
)

// accessOf returns the access of a method, and whether the method belongs to metasrv.v1.
func accessOf(method string) (access access, ours bool) {
	return methods[method], strings.HasPrefix(method, nativePackage)
}

// methods has the access of each RPC of metasrv.v1.
var methods = map[string]access{
	metasrvpb.Heartbeat_Heartbeat_FullMethodName: accessHeartbeat,
	metasrvpb.Heartbeat_AskLeader_FullMethodName: accessAny,

	metasrvpb.Router_Create_FullMethodName: accessWrite,
	metasrvpb.Router_Route_FullMethodName:  accessRead,
	metasrvpb.Router_Delete_FullMethodName: accessWrite,
	metasrvpb.Router_Watch_FullMethodName:  accessAny,

	metasrvpb.Catalog_CreateCatalog_FullMethodName: accessWrite,
	metasrvpb.Catalog_GetCatalog_FullMethodName:    accessRead,
	metasrvpb.Catalog_ListCatalogs_FullMethodName:  accessRead,
	metasrvpb.Catalog_DropCatalog_FullMethodName:   accessWrite,
	metasrvpb.Catalog_CreateSchema_FullMethodName:  accessWrite,
	metasrvpb.Catalog_GetSchema_FullMethodName:     accessRead,
	metasrvpb.Catalog_ListSchemas_FullMethodName:   accessRead,
	metasrvpb.Catalog_DropSchema_FullMethodName:    accessWrite,
	metasrvpb.Catalog_GetTable_FullMethodName:      accessRead,
	metasrvpb.Catalog_ListTables_FullMethodName:    accessRead,
	metasrvpb.Catalog_AlterTable_FullMethodName:    accessWrite,
	metasrvpb.Catalog_RenameTable_FullMethodName:   accessWrite,
	metasrvpb.Catalog_CommitTable_FullMethodName:   accessWrite,
	metasrvpb.Catalog_AbortTable_FullMethodName:    accessWrite,
	metasrvpb.Catalog_Watch_FullMethodName:         accessAny,

	metasrvpb.Store_Range_FullMethodName:         accessRead,
	metasrvpb.Store_Put_FullMethodName:           accessWrite,
	metasrvpb.Store_CompareAndPut_FullMethodName: accessWrite,
	metasrvpb.Store_DeleteRange_FullMethodName:   accessWrite,
	metasrvpb.Store_BatchGet_FullMethodName:      accessRead,
	metasrvpb.Store_BatchPut_FullMethodName:      accessWrite,
	metasrvpb.Store_BatchDelete_FullMethodName:   accessWrite,
	metasrvpb.Store_MoveValue_FullMethodName:     accessWrite,
	// The handler refuses transactions that write, unless this member is the metasrv leader.
	metasrvpb.Store_Txn_FullMethodName:   accessRead,
	metasrvpb.Store_Watch_FullMethodName: accessAny,

	metasrvpb.Lock_Lock_FullMethodName:        accessWrite,
	metasrvpb.Lock_Unlock_FullMethodName:      accessWrite,
	metasrvpb.Lock_OpenHolder_FullMethodName:  accessWrite,
	metasrvpb.Lock_KeepHolder_FullMethodName:  accessWrite,
	metasrvpb.Lock_CloseHolder_FullMethodName: accessWrite,
	metasrvpb.Lock_ListLocks_FullMethodName:   accessRead,

	metasrvpb.Election_Campaign_FullMethodName: accessWrite,
	metasrvpb.Election_Proclaim_FullMethodName: accessWrite,
	metasrvpb.Election_Resign_FullMethodName:   accessWrite,
	metasrvpb.Election_Leader_FullMethodName:   accessRead,
	metasrvpb.Election_Observe_FullMethodName:  accessAny,

	metasrvpb.Cluster_Status_FullMethodName:       accessAny,
	metasrvpb.Cluster_ListMembers_FullMethodName:  accessRead,
	metasrvpb.Cluster_WatchNodes_FullMethodName:   accessAny,
	metasrvpb.Cluster_ListNodes_FullMethodName:    accessRead,
	metasrvpb.Cluster_GetNode_FullMethodName:      accessRead,
	metasrvpb.Cluster_ListRegions_FullMethodName:  accessRead,
	metasrvpb.Cluster_Stats_FullMethodName:        accessRead,
	metasrvpb.Cluster_OpenSession_FullMethodName:  accessWrite,
	metasrvpb.Cluster_CloseSession_FullMethodName: accessWrite,
	metasrvpb.Cluster_GetConfig_FullMethodName:    accessRead,
	metasrvpb.Cluster_Configure_FullMethodName:    accessWrite,

	metasrvpb.Cluster_GetRegion_FullMethodName:        accessRead,
	metasrvpb.Cluster_StartProcedure_FullMethodName:   accessWrite,
	metasrvpb.Cluster_ListProcedures_FullMethodName:   accessRead,
	metasrvpb.Cluster_GetProcedure_FullMethodName:     accessRead,
	metasrvpb.Cluster_CancelProcedure_FullMethodName:  accessWrite,
	metasrvpb.Cluster_UndrainNode_FullMethodName:      accessWrite,
	metasrvpb.Cluster_ListGroups_FullMethodName:       accessRead,
	metasrvpb.Cluster_ListLoads_FullMethodName:        accessRead,
	metasrvpb.Cluster_ElectGroupWriter_FullMethodName: accessWrite,
	metasrvpb.Cluster_GetLoad_FullMethodName:          accessRead,

	metasrvpb.Scheduler_GetScheduler_FullMethodName:       accessRead,
	metasrvpb.Scheduler_ConfigureScheduler_FullMethodName: accessWrite,
	metasrvpb.Scheduler_ListDecisions_FullMethodName:      accessRead,
	metasrvpb.Scheduler_GetDecision_FullMethodName:        accessRead,
	metasrvpb.Scheduler_ReviewDecision_FullMethodName:     accessWrite,
	metasrvpb.Scheduler_ReportDecision_FullMethodName:     accessWrite,
	metasrvpb.Scheduler_ExplainRegion_FullMethodName:      accessRead,

	metasrvpb.Auth_CreateToken_FullMethodName:   accessWrite,
	metasrvpb.Auth_ListTokens_FullMethodName:    accessRead,
	metasrvpb.Auth_RevokeToken_FullMethodName:   accessWrite,
	metasrvpb.Auth_ConfirmTokens_FullMethodName: accessWrite,
	metasrvpb.Auth_RequireAuth_FullMethodName:   accessWrite,
	metasrvpb.Audit_ListCalls_FullMethodName:    accessRead,

	metasrvpb.Maintenance_Snapshot_FullMethodName:           accessRead,
	metasrvpb.Maintenance_Hash_FullMethodName:               accessAny,
	metasrvpb.Maintenance_Sessions_FullMethodName:           accessWrite,
	metasrvpb.Maintenance_ConfigureSessions_FullMethodName:  accessWrite,
	metasrvpb.Maintenance_AddMember_FullMethodName:          accessWrite,
	metasrvpb.Maintenance_PromoteMember_FullMethodName:      accessWrite,
	metasrvpb.Maintenance_RemoveMember_FullMethodName:       accessWrite,
	metasrvpb.Maintenance_UpdateMember_FullMethodName:       accessWrite,
	metasrvpb.Maintenance_TransferLeadership_FullMethodName: accessAny,
	metasrvpb.Maintenance_Quarantine_FullMethodName:         accessWrite,
	metasrvpb.Maintenance_EndQuarantine_FullMethodName:      accessWrite,
	metasrvpb.Maintenance_Debug_FullMethodName:              accessAny,
}
