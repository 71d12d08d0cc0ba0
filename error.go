package metasrv

import "fmt"

// Kind classifies an Error by how callers should handle it. Each Kind maps to one gRPC status code.
type Kind int

// Kinds of errors.
const (
	KindInternal           Kind = iota // a bug or a broken member
	KindInvalidArgument                // the request can never succeed
	KindNotFound                       // a referenced object does not exist
	KindAlreadyExists                  // the object that the request creates exists already
	KindFailedPrecondition             // the state must change first
	KindAborted                        // conflict with a concurrent change: reread and retry
	KindUnavailable                    // retry the same request
	KindResourceExhausted              // retry later
	KindOutOfRange                     // the requested data is not available any more
	KindUnimplemented                  // this server does not support the request
	KindUnauthenticated                // the caller has no valid credentials
	KindPermissionDenied               // the caller lacks the permission
)

// Error is the reason why a request was refused. errors.Is considers two errors equal if they have
// the same Reason.
type Error struct {
	Kind Kind
	// Reason is the stable name of the error, such as TABLE_NOT_FOUND. Programs compare it.
	Reason string
	// Message is the human-readable description, including the affected object.
	Message string
	// Field is the invalid field of the request, empty if there is none.
	Field string
	// Revision is set only for ErrCompacted and ErrSlowWatcher; see those errors. It is sent to
	// clients but not persisted.
	Revision uint64
}

// Error returns the message, prefixed with Field if that is set.
func (e *Error) Error() string {
	switch {
	case e.Message == "":
		return e.Reason
	case e.Field != "":
		return e.Field + ": " + e.Message
	}
	return e.Message
}

// Is reports whether target is an Error with the same Reason.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Reason == e.Reason
}

// With returns a copy of e with the formatted message.
func (e *Error) With(format string, args ...any) *Error {
	c := *e
	c.Message = fmt.Sprintf(format, args...)
	return &c
}

// WithRevision returns a copy of e with Revision set to revision.
func (e *Error) WithRevision(revision uint64) *Error {
	c := *e
	c.Revision = revision
	return &c
}

// InvalidArgument returns ErrInvalidArgument for a field of the request.
func InvalidArgument(field, format string, args ...any) *Error {
	e := ErrInvalidArgument.With(format, args...)
	e.Field = field
	return e
}

// Errors of metasrv. Compare them with errors.Is. make docs copies the comments to docs/errors.md.
var (
	// ErrInvalidArgument: the request is invalid. The error names the field, if one is at fault.
	ErrInvalidArgument = defineError(KindInvalidArgument, "INVALID_ARGUMENT")

	// ErrCatalogNotFound: the catalog does not exist.
	ErrCatalogNotFound = defineError(KindNotFound, "CATALOG_NOT_FOUND")
	// ErrCatalogExists: a catalog already has the name.
	ErrCatalogExists = defineError(KindAlreadyExists, "CATALOG_ALREADY_EXISTS")
	// ErrCatalogNotEmpty: the catalog can't be dropped, because it has schemas.
	ErrCatalogNotEmpty = defineError(KindFailedPrecondition, "CATALOG_NOT_EMPTY")
	// ErrSchemaNotFound: the schema does not exist.
	ErrSchemaNotFound = defineError(KindNotFound, "SCHEMA_NOT_FOUND")
	// ErrSchemaExists: a schema of the catalog already has the name.
	ErrSchemaExists = defineError(KindAlreadyExists, "SCHEMA_ALREADY_EXISTS")
	// ErrSchemaNotEmpty: the schema can't be dropped, because it has tables.
	ErrSchemaNotEmpty = defineError(KindFailedPrecondition, "SCHEMA_NOT_EMPTY")
	// ErrTableNotFound: the table does not exist.
	ErrTableNotFound = defineError(KindNotFound, "TABLE_NOT_FOUND")
	// ErrTableExists: a table with the name exists, or is being created.
	ErrTableExists = defineError(KindAlreadyExists, "TABLE_ALREADY_EXISTS")
	// ErrColumnNotFound: the table does not have the column.
	ErrColumnNotFound = defineError(KindNotFound, "COLUMN_NOT_FOUND")
	// ErrColumnExists: a column of the table already has the name.
	ErrColumnExists = defineError(KindAlreadyExists, "COLUMN_ALREADY_EXISTS")
	// ErrSchemaNotRestored: datanodes may have a newer schema than the restored table.
	ErrSchemaNotRestored = defineError(KindFailedPrecondition, "SCHEMA_NOT_RESTORED")
	// ErrSchemaVersionChanged: the schema has changed since it was read.
	ErrSchemaVersionChanged = defineError(KindAborted, "SCHEMA_VERSION_CHANGED")
	// ErrCreationEnded: the table is not in the CREATING state, or a newer Create request has
	// superseded this one.
	ErrCreationEnded = defineError(KindFailedPrecondition, "CREATION_ENDED")
	// ErrTooManyCreations: the limit on concurrent table creations is reached.
	ErrTooManyCreations = defineError(KindResourceExhausted, "TOO_MANY_CREATIONS")
	// ErrReplicaNotCreated: CommitTable omits a planned replica, or the replica was created by a
	// different datanode process than planned.
	ErrReplicaNotCreated = defineError(KindFailedPrecondition, "REPLICA_NOT_CREATED")

	// ErrRegionNotFound: the region does not exist, or its table is not in the PUBLIC state.
	ErrRegionNotFound = defineError(KindNotFound, "REGION_NOT_FOUND")
	// ErrRegionChanged: the leader_epoch or the conf_version of the region has changed since the
	// change was planned.
	ErrRegionChanged = defineError(KindAborted, "REGION_CHANGED")
	// ErrReplicaNotFound: the region does not have the replica.
	ErrReplicaNotFound = defineError(KindNotFound, "REPLICA_NOT_FOUND")
	// ErrReplicaExists: the node already has a replica of the region.
	ErrReplicaExists = defineError(KindAlreadyExists, "REPLICA_ALREADY_EXISTS")
	// ErrReplicaNotInSync: the replica may lack acknowledged rows.
	ErrReplicaNotInSync = defineError(KindFailedPrecondition, "REPLICA_NOT_IN_SYNC")
	// ErrReplicaLost: the node's data directory has been replaced since the replica was created.
	ErrReplicaLost = defineError(KindFailedPrecondition, "REPLICA_LOST")
	// ErrReplicaLeads: the replica leads its region. Elect another replica first.
	ErrReplicaLeads = defineError(KindFailedPrecondition, "REPLICA_LEADS")
	// ErrNodeKeepsNoLease: the node acknowledges writes without a lease, so no other node can take
	// over its regions.
	ErrNodeKeepsNoLease = defineError(KindFailedPrecondition, "NODE_KEEPS_NO_LEASE")
	// ErrCannotRepartition: regions can't be split, merged or truncated as they are.
	ErrCannotRepartition = defineError(KindFailedPrecondition, "CANNOT_REPARTITION")
	// ErrNodeLacksAbility: a node doesn't support a feature that a table or its change requires, or
	// the data version of its cohort.
	ErrNodeLacksAbility = defineError(KindFailedPrecondition, "NODE_LACKS_ABILITY")

	// ErrGroupNotFound: no registered node belongs to the group.
	ErrGroupNotFound = defineError(KindNotFound, "GROUP_NOT_FOUND")
	// ErrGroupChanged: the version of the group has changed since the change was planned.
	ErrGroupChanged = defineError(KindAborted, "GROUP_CHANGED")
	// ErrNodeNotInGroup: the node does not belong to the group.
	ErrNodeNotInGroup = defineError(KindFailedPrecondition, "NODE_NOT_IN_GROUP")
	// ErrNodeNotInSync: the node may lack acknowledged writes of its group.
	ErrNodeNotInSync = defineError(KindFailedPrecondition, "NODE_NOT_IN_SYNC")
	// ErrNodeNotLive: the node sends no heartbeats.
	ErrNodeNotLive = defineError(KindFailedPrecondition, "NODE_NOT_LIVE")
	// ErrNotGroupWriter: this node is not the writer of its group. Nothing was written.
	ErrNotGroupWriter = defineError(KindFailedPrecondition, "NOT_GROUP_WRITER")

	// ErrNoLiveDatanode: no datanode sends heartbeats.
	ErrNoLiveDatanode = defineError(KindFailedPrecondition, "NO_LIVE_DATANODE")
	// ErrTooFewDatanodes: there are fewer live datanodes than requested replicas.
	ErrTooFewDatanodes = defineError(KindFailedPrecondition, "TOO_FEW_DATANODES")
	// ErrNodesNotHeard: a new metasrv leader is still waiting for the first heartbeats from
	// registered datanodes.
	ErrNodesNotHeard = defineError(KindUnavailable, "NODES_NOT_HEARD")
	// ErrNodeNotFound: the node is not registered.
	ErrNodeNotFound = defineError(KindNotFound, "NODE_NOT_FOUND")
	// ErrStaleIncarnation: a newer process has registered with the same node id.
	ErrStaleIncarnation = defineError(KindFailedPrecondition, "STALE_INCARNATION")
	// ErrNodeIDTaken: another live process is using the node id.
	ErrNodeIDTaken = defineError(KindFailedPrecondition, "NODE_ID_TAKEN")
	// ErrWrongNode: the request reached a different datanode than intended. Nothing was read or
	// written.
	ErrWrongNode = defineError(KindUnavailable, "WRONG_NODE")
	// ErrStreamReplaced: the same process has opened a newer heartbeat stream.
	ErrStreamReplaced = defineError(KindAborted, "STREAM_REPLACED")
	// ErrNotRegionLeader: this node does not lead the region. Nothing was written.
	ErrNotRegionLeader = defineError(KindFailedPrecondition, "NOT_REGION_LEADER")
	// ErrNoLease: the node leads the region but has no lease at the moment. Nothing was written.
	// Retry.
	ErrNoLease = defineError(KindUnavailable, "NO_LEASE")
	// ErrTooFewInSync: the region has fewer in-sync replicas than its table requires for a write.
	// Nothing was written. Retry.
	ErrTooFewInSync = defineError(KindUnavailable, "TOO_FEW_IN_SYNC_REPLICAS")

	// ErrNodeDraining: the node can't accept replicas, because it is draining or drained.
	ErrNodeDraining = defineError(KindFailedPrecondition, "NODE_DRAINING")
	// ErrStopsChanged: the reservations of stops have changed since the command was planned.
	ErrStopsChanged = defineError(KindAborted, "STOPS_CHANGED")
	// ErrNodeNotDrained: the node can't be removed, because it has replicas.
	ErrNodeNotDrained = defineError(KindFailedPrecondition, "NODE_NOT_DRAINED")
	// ErrTooManyNodes: the maximum number of nodes is registered.
	ErrTooManyNodes = defineError(KindResourceExhausted, "TOO_MANY_NODES")
	// ErrNodeRemoved: the id belonged to a node that was removed. Node ids are never reused.
	ErrNodeRemoved = defineError(KindFailedPrecondition, "NODE_REMOVED")
	// ErrLastReplica: the node has the last in-sync replica of a region.
	ErrLastReplica = defineError(KindFailedPrecondition, "LAST_REPLICA")

	// ErrProcedureNotFound: the procedure is neither running nor in the history of recently
	// finished procedures.
	ErrProcedureNotFound = defineError(KindNotFound, "PROCEDURE_NOT_FOUND")
	// ErrProcedureConflict: another procedure is changing the same region, node or table.
	ErrProcedureConflict = defineError(KindFailedPrecondition, "PROCEDURE_CONFLICT")
	// ErrProcedureChanged: the procedure has changed since the step was planned.
	ErrProcedureChanged = defineError(KindAborted, "PROCEDURE_CHANGED")
	// ErrProcedureEnded: the procedure has ended or can't be cancelled any more.
	ErrProcedureEnded = defineError(KindFailedPrecondition, "PROCEDURE_ENDED")
	// ErrTooManyProcedures: the maximum number of procedures is running.
	ErrTooManyProcedures = defineError(KindResourceExhausted, "TOO_MANY_PROCEDURES")

	// ErrDecisionNotFound: the scheduler decision is neither open nor in the history of recently
	// finished decisions.
	ErrDecisionNotFound = defineError(KindNotFound, "DECISION_NOT_FOUND")
	// ErrDecisionEnded: the scheduler decision's state doesn't allow the requested review or
	// execution.
	ErrDecisionEnded = defineError(KindFailedPrecondition, "DECISION_ENDED")
	// ErrDecisionNotAdmitted: the scheduler decision is not allowed to run at the moment.
	ErrDecisionNotAdmitted = defineError(KindFailedPrecondition, "DECISION_NOT_ADMITTED")
	// ErrSchedulerChanged: the settings of the scheduler have changed since they were read.
	ErrSchedulerChanged = defineError(KindAborted, "SCHEDULER_CHANGED")

	// ErrHolderNotFound: the holder (lock session) is unknown or has expired. Its locks and
	// candidacies are lost.
	ErrHolderNotFound = defineError(KindNotFound, "HOLDER_NOT_FOUND")
	// ErrNotHeld: the caller does not hold the lock or lead the election. It is either queued
	// behind another holder or not queued at all.
	ErrNotHeld = defineError(KindFailedPrecondition, "NOT_HELD")
	// ErrStillWaiting: another holder is ahead in the lock or election queue. The caller keeps its
	// place and should retry.
	ErrStillWaiting = defineError(KindUnavailable, "STILL_WAITING")
	// ErrTooManyClaims: the limit on holders (lock sessions), or on the queue length of one lock or
	// election, is reached.
	ErrTooManyClaims = defineError(KindResourceExhausted, "TOO_MANY_CLAIMS")

	// ErrUnauthenticated: the caller has sent neither a valid token nor a certificate with a role.
	ErrUnauthenticated = defineError(KindUnauthenticated, "UNAUTHENTICATED")
	// ErrPermissionDenied: the caller's role does not allow the request, or the caller may not act
	// as the node in the request.
	ErrPermissionDenied = defineError(KindPermissionDenied, "PERMISSION_DENIED")
	// ErrTokenNotFound: the auth token does not exist.
	ErrTokenNotFound = defineError(KindNotFound, "TOKEN_NOT_FOUND")
	// ErrTokenExists: an auth token already has the name or the secret.
	ErrTokenExists = defineError(KindAlreadyExists, "TOKEN_ALREADY_EXISTS")
	// ErrTooManyTokens: the limit on the number of auth tokens is reached.
	ErrTooManyTokens = defineError(KindResourceExhausted, "TOO_MANY_TOKENS")
	// ErrAuthDisabled: the request needs a metasrv leader that runs with --auth.
	ErrAuthDisabled = defineError(KindFailedPrecondition, "AUTH_DISABLED")

	// ErrNotLeader: only the metasrv leader can execute the request.
	ErrNotLeader = defineError(KindFailedPrecondition, "NOT_LEADER")
	// ErrNotReady: the metasrv leader has not taken over yet, or this member is starting or
	// stopping.
	ErrNotReady = defineError(KindUnavailable, "NOT_READY")
	// ErrOutcomeUnknown: the command may have been executed. Retry it with the same request id.
	ErrOutcomeUnknown = defineError(KindUnavailable, "OUTCOME_UNKNOWN")
	// ErrOverloaded: too many writes are waiting.
	ErrOverloaded = defineError(KindResourceExhausted, "OVERLOADED")
	// ErrDiskFull: the disk of the metasrv leader is full. The command was not executed.
	ErrDiskFull = defineError(KindResourceExhausted, "DISK_FULL")
	// ErrQuotaExceeded: the state has reached its quota, and the request would add to it. Nothing
	// was changed. A retry fails until data is deleted or the quota is raised.
	ErrQuotaExceeded = defineError(KindFailedPrecondition, "QUOTA_EXCEEDED")
	// ErrStaleTerm: a background loop of the metasrv leader planned the command in an earlier raft
	// term.
	ErrStaleTerm = defineError(KindAborted, "STALE_TERM")
	// ErrSessionExpired: the session is unknown or expired, or the client has already acknowledged
	// this sequence number. This attempt was not executed.
	ErrSessionExpired = defineError(KindFailedPrecondition, "SESSION_EXPIRED")
	// ErrSessionFull: the session has the maximum number of unacknowledged results. The command was
	// not executed. Retry after acknowledging results, or in another session.
	ErrSessionFull = defineError(KindResourceExhausted, "SESSION_FULL")
	// ErrTooManySessions: the maximum number of sessions is open.
	ErrTooManySessions = defineError(KindResourceExhausted, "TOO_MANY_SESSIONS")
	// ErrClusterVersion: at least one member runs a version that doesn't support the command. The
	// command was not executed.
	ErrClusterVersion = defineError(KindFailedPrecondition, "CLUSTER_VERSION")
	// ErrStatesDiffer: the members' state machines have diverged, and no majority agrees. Writes
	// are rejected until an operator resolves the conflict.
	ErrStatesDiffer = defineError(KindFailedPrecondition, "STATES_DIFFER")
	// ErrCompacted: the requested revision has been compacted. Revision is the oldest revision from
	// which a watch can start.
	ErrCompacted = defineError(KindOutOfRange, "COMPACTED")
	// ErrSlowWatcher: the watch was cancelled because its client read too slowly. Revision is where
	// to resume.
	ErrSlowWatcher = defineError(KindResourceExhausted, "SLOW_WATCHER")
	// ErrTooLarge: the response would exceed the maximum size of a message. Request less data at a
	// time.
	ErrTooLarge = defineError(KindResourceExhausted, "TOO_LARGE")
	// ErrMemberNotFound: the cluster does not have the member.
	ErrMemberNotFound = defineError(KindNotFound, "MEMBER_NOT_FOUND")
	// ErrMemberExists: a member already has the id or the address.
	ErrMemberExists = defineError(KindAlreadyExists, "MEMBER_ALREADY_EXISTS")
	// ErrMemberRemoved: the id belonged to a member that was removed. Member ids are never reused.
	ErrMemberRemoved = defineError(KindFailedPrecondition, "MEMBER_REMOVED")
	// ErrMemberNotCaughtUp: the member does not respond, or its log is too far behind for it to
	// vote.
	ErrMemberNotCaughtUp = defineError(KindFailedPrecondition, "MEMBER_NOT_CAUGHT_UP")
	// ErrQuorumAtRisk: after the change, too few voters would be available for a quorum.
	ErrQuorumAtRisk = defineError(KindFailedPrecondition, "QUORUM_AT_RISK")
	// ErrConfigurationChanged: the membership has changed since it was read.
	ErrConfigurationChanged = defineError(KindAborted, "CONFIGURATION_CHANGED")
	// ErrNotTransferred: the metasrv leadership was not transferred.
	ErrNotTransferred = defineError(KindFailedPrecondition, "LEADERSHIP_NOT_TRANSFERRED")
	// ErrClusterMismatch: the caller belongs to another cluster.
	ErrClusterMismatch = defineError(KindFailedPrecondition, "CLUSTER_MISMATCH")
	// ErrInternal: the member has a bug or is broken. A write may have been executed.
	ErrInternal = defineError(KindInternal, "INTERNAL")
)

var kindByReason = map[string]Kind{}

func defineError(kind Kind, reason string) *Error {
	kindByReason[reason] = kind
	return &Error{Kind: kind, Reason: reason}
}

// ErrorOf reconstructs an Error from its stored or transmitted fields. Kind is derived from reason,
// and is KindInternal for an unknown reason.
func ErrorOf(reason, message, field string) *Error {
	return &Error{Kind: kindByReason[reason], Reason: reason, Message: message, Field: field}
}
