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
	metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION:  migrateRegion{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER: transferLeader{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA:     addReplica{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA:  removeReplica{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE:      drainNode{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE:     removeNode{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS:    setReplicas{},
}

// plannerOf returns the planner for kind. For an unknown kind, it returns a planner that rejects
// every spec.
func plannerOf(kind metasrvpb.ProcedureKind) planner {
	if p, ok := planners[kind]; ok {
		return p
	}
	return unknownKind{}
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
)

// noEffects provides no-op onStart and onEnd methods for planners to embed.
type noEffects struct{}

func (noEffects) onStart(Effects, state.Tx, *storagepb.ProcedureRecord) error { return nil }
func (noEffects) onEnd(Effects, state.Tx, *storagepb.ProcedureRecord) error   { return nil }

// multiRegion is embedded by the planners of procedures that span many regions, such as drains.
// These procedures stay in step MOVE. Package scheduler/moves plans their work, which requires
// scanning all routes.
type multiRegion struct{}

func (multiRegion) firstStep() metasrvpb.ProcedureStep { return stepMove }
func (multiRegion) plan(p planContext) Decision        { return p.unknownStep() }
func (multiRegion) undo(p planContext) Decision        { return p.undo(nil) }

type unknownKind struct {
	noEffects
	multiRegion
}

func (unknownKind) name() string { return "" }

func (unknownKind) validate(spec *storagepb.ProcedureSpec) error {
	return metasrv.InvalidArgument("procedure", "has the unknown kind %d", spec.GetKind())
}

// requireNonZero returns ErrInvalidArgument for the named field if value is 0.
func requireNonZero(field string, value uint64) error {
	if value == 0 {
		return metasrv.InvalidArgument(field, "is 0")
	}
	return nil
}
