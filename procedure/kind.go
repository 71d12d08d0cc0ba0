package procedure

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// planner defines the behaviour of one procedure kind. To add a kind, implement this interface and
// register it in planners.
type planner interface {
	// name returns the kind's human-readable name, such as "migrate region".
	name() string
	// validate returns ErrInvalidArgument if a spec lacks a field that the kind needs.
	validate(*storagepb.ProcedureSpec) error
	firstStep() metasrvpb.ProcedureStep

	// plan returns the next step of a running procedure.
	plan(planContext) Decision
	// undo returns the next step of a procedure that is rolling back.
	undo(planContext) Decision

	// onStart and onEnd apply side effects on a node or table, such as marking a node as draining.
	// They run when the procedure is created and when it finishes.
	onStart(Effects, state.Tx, *storagepb.ProcedureRecord) error
	onEnd(Effects, state.Tx, *storagepb.ProcedureRecord) error
}

var planners = map[metasrvpb.ProcedureKind]planner{
	metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION:  migrateRegionPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER: transferLeaderPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA:     addReplicaPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA:  removeReplicaPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE:      drainNodePlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE:     removeNodePlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS:    setReplicasPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION:    repartitionPlanner{label: "split region"},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS:   repartitionPlanner{label: "merge regions"},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE:  repartitionPlanner{label: "truncate table"},
}

// plannerOf returns the planner for kind. For an unknown kind, it returns a planner that rejects
// every spec.
func plannerOf(kind metasrvpb.ProcedureKind) planner {
	if p, ok := planners[kind]; ok {
		return p
	}
	return unknownKindPlanner{}
}

// Short aliases for the ProcedureStep values.
const (
	stepAdd            = metasrvpb.ProcedureStep_PROCEDURE_STEP_ADD
	stepCatchUp        = metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP
	stepDemote         = metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE
	stepAwaitDemotion  = metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION
	stepAwaitPromotion = metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_PROMOTION
	stepRemove         = metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE
	stepMove           = metasrvpb.ProcedureStep_PROCEDURE_STEP_MOVE
	stepUndo           = metasrvpb.ProcedureStep_PROCEDURE_STEP_UNDO
	stepPrepare        = metasrvpb.ProcedureStep_PROCEDURE_STEP_PREPARE
	stepCopy           = metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY
	stepSeal           = metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL
	stepRetire         = metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE
)

// noopHooks provides no-op onStart and onEnd methods for planners to embed.
type noopHooks struct{}

func (noopHooks) onStart(Effects, state.Tx, *storagepb.ProcedureRecord) error { return nil }
func (noopHooks) onEnd(Effects, state.Tx, *storagepb.ProcedureRecord) error   { return nil }

// multiRegionPlanner is embedded by the planners of procedures that span many regions, such as
// drains. These procedures stay in step MOVE. Package scheduler/moves plans their work, which
// requires scanning all routes.
type multiRegionPlanner struct{}

func (multiRegionPlanner) firstStep() metasrvpb.ProcedureStep { return stepMove }
func (multiRegionPlanner) plan(p planContext) Decision        { return p.rollBackUnknownStep() }
func (multiRegionPlanner) undo(p planContext) Decision        { return p.undo(nil) }

type unknownKindPlanner struct {
	noopHooks
	multiRegionPlanner
}

func (unknownKindPlanner) name() string { return "" }

func (unknownKindPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return metasrv.InvalidArgument("procedure", "has the unknown kind %d", spec.GetKind())
}

// requireNonZero returns ErrInvalidArgument for the named field if value is 0.
func requireNonZero(field string, value uint64) error {
	if value == 0 {
		return metasrv.InvalidArgument(field, "is 0")
	}
	return nil
}
