package auth

import (
	"maps"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var (
	// open is the set for RPCs that need no role. Such a caller may be unknown.
	open Roles = 1

	admins    = setOf(Admin)
	operators = setOf(Admin, Operator)
	// frontends may change tables and their data.
	frontends = setOf(Admin, Operator, Frontend)
	// nodes are frontends and datanodes. They may use keys, locks and sessions.
	nodes = setOf(Admin, Operator, Frontend, Datanode)
	// members of the cluster and tools for people may read everything.
	readers = setOf(Admin, Operator, Frontend, Datanode, Reader)
)

// auditing says which calls of a method are audited. Calls that are refused for lack of rights
// always are.
type auditing int

const (
	// refusals is for methods that change nothing, and for what nodes do all the time.
	refusals auditing = iota + 1
	// byPeople is for the data of the database. Frontends and datanodes change it in bulk, so only
	// the calls of admins and operators are audited.
	byPeople
	// always is for changes of the cluster and of tables, and for copies of the state.
	always
)

// MayCall returns the roles that may call an RPC. A method that is missing in the table has no
// roles, so nobody may call it.
func MayCall(method string) Roles { return methods[method].callers }

// Open reports whether an RPC needs no role, such as a health check.
func Open(method string) bool { return methods[method].callers&open != 0 }

// Methods returns the names of all RPCs and HTTP paths that somebody may call, in order.
func Methods() []string { return slices.Sorted(maps.Keys(methods)) }

// Audits reports whether a call is audited if it is not refused for lack of rights. bulk is true if
// callers may send many such calls.
func Audits(method string, role metasrvpb.Role) (audited, bulk bool) {
	switch methods[method].audited {
	case always:
		return true, false
	case byPeople:
		return role == Admin || role == Operator, true
	}
	return false, false
}

// rule is the row of a method.
type rule struct {
	callers Roles
	audited auditing
}

// methods has the roles that may call each RPC, and says which of its calls are audited. The RPCs
// of the early public protocol have the rows of the same RPCs in metasrv.v1.
var methods = map[string]rule{
	// Supervisors and load balancers have no token.
	"/grpc.health.v1.Health/Check": {open, refusals},
	"/grpc.health.v1.Health/List":  {open, refusals},
	"/grpc.health.v1.Health/Watch": {open, refusals},

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {readers, refusals},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {readers, refusals},

	// Paths of the HTTP ports.
	"GET /livez":        {open, refusals},
	"GET /readyz":       {open, refusals},
	"GET /metrics":      {readers, refusals},
	"GET /v1/health":    {readers, refusals},
	"GET /debug/pprof/": {operators, always},

	metasrvpb.Auth_CreateToken_FullMethodName:   {admins, always},
	metasrvpb.Auth_ListTokens_FullMethodName:    {admins, refusals},
	metasrvpb.Auth_RevokeToken_FullMethodName:   {admins, always},
	metasrvpb.Auth_ConfirmTokens_FullMethodName: {admins, always},
	metasrvpb.Auth_RequireAuth_FullMethodName:   {admins, always},
	metasrvpb.Audit_ListCalls_FullMethodName:    {operators, refusals},

	// ActsAs checks as which node the caller registers.
	metasrvpb.Heartbeat_Heartbeat_FullMethodName: {nodes, refusals},
	metasrvpb.Heartbeat_AskLeader_FullMethodName: {readers, refusals},

	metasrvpb.Router_Create_FullMethodName: {frontends, always},
	metasrvpb.Router_Route_FullMethodName:  {readers, refusals},
	metasrvpb.Router_Delete_FullMethodName: {frontends, always},
	metasrvpb.Router_Watch_FullMethodName:  {readers, refusals},

	metasrvpb.Catalog_CreateCatalog_FullMethodName: {frontends, always},
	metasrvpb.Catalog_GetCatalog_FullMethodName:    {readers, refusals},
	metasrvpb.Catalog_ListCatalogs_FullMethodName:  {readers, refusals},
	metasrvpb.Catalog_DropCatalog_FullMethodName:   {frontends, always},
	metasrvpb.Catalog_CreateSchema_FullMethodName:  {frontends, always},
	metasrvpb.Catalog_GetSchema_FullMethodName:     {readers, refusals},
	metasrvpb.Catalog_ListSchemas_FullMethodName:   {readers, refusals},
	metasrvpb.Catalog_DropSchema_FullMethodName:    {frontends, always},
	metasrvpb.Catalog_GetTable_FullMethodName:      {readers, refusals},
	metasrvpb.Catalog_ListTables_FullMethodName:    {readers, refusals},
	metasrvpb.Catalog_AlterTable_FullMethodName:    {frontends, always},
	metasrvpb.Catalog_RenameTable_FullMethodName:   {frontends, always},
	metasrvpb.Catalog_CommitTable_FullMethodName:   {frontends, byPeople},
	metasrvpb.Catalog_AbortTable_FullMethodName:    {frontends, byPeople},
	metasrvpb.Catalog_Watch_FullMethodName:         {readers, refusals},

	metasrvpb.Store_Range_FullMethodName:         {readers, refusals},
	metasrvpb.Store_Put_FullMethodName:           {nodes, byPeople},
	metasrvpb.Store_CompareAndPut_FullMethodName: {nodes, byPeople},
	metasrvpb.Store_DeleteRange_FullMethodName:   {nodes, byPeople},
	metasrvpb.Store_BatchGet_FullMethodName:      {readers, refusals},
	metasrvpb.Store_BatchPut_FullMethodName:      {nodes, byPeople},
	metasrvpb.Store_BatchDelete_FullMethodName:   {nodes, byPeople},
	metasrvpb.Store_MoveValue_FullMethodName:     {nodes, byPeople},
	metasrvpb.Store_Txn_FullMethodName:           {nodes, byPeople}, // it can write
	metasrvpb.Store_Watch_FullMethodName:         {readers, refusals},

	metasrvpb.Lock_Lock_FullMethodName:        {nodes, byPeople},
	metasrvpb.Lock_Unlock_FullMethodName:      {nodes, byPeople},
	metasrvpb.Lock_OpenHolder_FullMethodName:  {nodes, byPeople},
	metasrvpb.Lock_KeepHolder_FullMethodName:  {nodes, refusals},
	metasrvpb.Lock_CloseHolder_FullMethodName: {nodes, byPeople},
	metasrvpb.Lock_ListLocks_FullMethodName:   {readers, refusals},

	metasrvpb.Election_Campaign_FullMethodName: {nodes, byPeople},
	metasrvpb.Election_Proclaim_FullMethodName: {nodes, byPeople},
	metasrvpb.Election_Resign_FullMethodName:   {nodes, byPeople},
	metasrvpb.Election_Leader_FullMethodName:   {readers, refusals},
	metasrvpb.Election_Observe_FullMethodName:  {readers, refusals},

	metasrvpb.Cluster_Status_FullMethodName:      {readers, refusals},
	metasrvpb.Cluster_ListMembers_FullMethodName: {readers, refusals},
	metasrvpb.Cluster_WatchNodes_FullMethodName:  {readers, refusals},
	metasrvpb.Cluster_ListNodes_FullMethodName:   {readers, refusals},
	metasrvpb.Cluster_GetNode_FullMethodName:     {readers, refusals},
	metasrvpb.Cluster_ListRegions_FullMethodName: {readers, refusals},
	metasrvpb.Cluster_Stats_FullMethodName:       {readers, refusals},
	// The client library opens a session before its first write.
	metasrvpb.Cluster_OpenSession_FullMethodName:  {nodes, refusals},
	metasrvpb.Cluster_CloseSession_FullMethodName: {nodes, refusals},
	metasrvpb.Cluster_GetConfig_FullMethodName:    {readers, refusals},
	metasrvpb.Cluster_Configure_FullMethodName:    {operators, always},

	metasrvpb.Cluster_GetRegion_FullMethodName:        {readers, refusals},
	metasrvpb.Cluster_StartProcedure_FullMethodName:   {operators, always},
	metasrvpb.Cluster_ListProcedures_FullMethodName:   {readers, refusals},
	metasrvpb.Cluster_GetProcedure_FullMethodName:     {readers, refusals},
	metasrvpb.Cluster_CancelProcedure_FullMethodName:  {operators, always},
	metasrvpb.Cluster_UndrainNode_FullMethodName:      {operators, always},
	metasrvpb.Cluster_ListGroups_FullMethodName:       {readers, refusals},
	metasrvpb.Cluster_ListLoads_FullMethodName:        {readers, refusals},
	metasrvpb.Cluster_ElectGroupWriter_FullMethodName: {operators, always},
	metasrvpb.Cluster_GetLoad_FullMethodName:          {readers, refusals},

	metasrvpb.Scheduler_GetScheduler_FullMethodName:       {readers, refusals},
	metasrvpb.Scheduler_ConfigureScheduler_FullMethodName: {operators, always},
	metasrvpb.Scheduler_ListDecisions_FullMethodName:      {readers, refusals},
	metasrvpb.Scheduler_GetDecision_FullMethodName:        {readers, refusals},
	metasrvpb.Scheduler_ReviewDecision_FullMethodName:     {operators, always},
	metasrvpb.Scheduler_ReportDecision_FullMethodName:     {operators, always},
	metasrvpb.Scheduler_ExplainRegion_FullMethodName:      {readers, refusals},

	// A snapshot has the whole state, with the hashes of all tokens.
	metasrvpb.Maintenance_Snapshot_FullMethodName:           {operators, always},
	metasrvpb.Maintenance_Hash_FullMethodName:               {readers, refusals},
	metasrvpb.Maintenance_Sessions_FullMethodName:           {readers, refusals},
	metasrvpb.Maintenance_ConfigureSessions_FullMethodName:  {operators, always},
	metasrvpb.Maintenance_AddMember_FullMethodName:          {operators, always},
	metasrvpb.Maintenance_PromoteMember_FullMethodName:      {operators, always},
	metasrvpb.Maintenance_RemoveMember_FullMethodName:       {operators, always},
	metasrvpb.Maintenance_UpdateMember_FullMethodName:       {operators, always},
	metasrvpb.Maintenance_TransferLeadership_FullMethodName: {operators, always},
	metasrvpb.Maintenance_Quarantine_FullMethodName:         {readers, refusals},
	metasrvpb.Maintenance_EndQuarantine_FullMethodName:      {operators, always},
	// Log lines, settings and profiles show what a member does, and for whom.
	metasrvpb.Maintenance_Debug_FullMethodName: {operators, always},
}
