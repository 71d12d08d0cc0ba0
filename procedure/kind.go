package procedure

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// planner has the behaviour of one kind of procedure. A new kind needs an implementation, and an
// entry in planners.
type planner interface {
	// name returns the name of the kind in messages.
	name() string
	// validate returns ErrInvalidArgument if a spec lacks a field that the kind needs.
	validate(*storagepb.ProcedureSpec) error
	firstStep() metasrvpb.ProcedureStep

	// plan returns the next step of a running procedure.
	plan(planContext) Decision
	// undo returns the next step of a procedure that is rolling back.
	undo(planContext) Decision

	// onStart and onEnd change a node or a table, in the commands that create and end a procedure.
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

// plannerOf returns the planner of a kind. The planner of an unknown kind refuses each spec.
func plannerOf(kind metasrvpb.ProcedureKind) planner {
	if p, ok := planners[kind]; ok {
		return p
	}
	return unknownKind{}
}

// Short names of the steps.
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

// noEffects is embedded by the kinds that change nothing when they start and end.
type noEffects struct{}

func (noEffects) onStart(Effects, state.Tx, *storagepb.ProcedureRecord) error { return nil }
func (noEffects) onEnd(Effects, state.Tx, *storagepb.ProcedureRecord) error   { return nil }

// multiRegion is embedded by the kinds that change many regions. They stay in step MOVE. Package
// scheduler/moves plans their work, because that needs a scan of all routes.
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

// required returns ErrInvalidArgument if a field of a spec is 0.
func required(field string, value uint64) error {
	if value == 0 {
		return metasrv.InvalidArgument(field, "is 0")
	}
	return nil
}
