package linear

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// TableOp is the kind of a table operation.
type TableOp string

// The operations on tables.
const (
	// CreateTable reserves the name. The response has the table's id.
	CreateTable TableOp = "create"
	// CommitTable completes the creation of the table with the given id. AbortTable cancels the
	// creation.
	CommitTable TableOp = "commit"
	AbortTable  TableOp = "abort"
	// DropTable drops a committed table by name, and returns its id.
	DropTable TableOp = "drop"
	// GetTable looks up a committed table by name.
	GetTable TableOp = "get"
)

// TableCall is the input of a table operation.
type TableCall struct {
	Op   TableOp
	Name string
	// ID is the id of the table to commit or to abort.
	ID uint64
}

// TableResponse is the response to a TableCall. Refused means that the name is taken (create), the
// creation is not pending (commit, abort), or the table is missing (drop, get).
type TableResponse struct {
	Refused bool
	ID      uint64
}

type tableState struct {
	phase tablePhase
	// id is the table id, or 0 if the create call got no response.
	id uint64
}

type tablePhase string

const (
	tableAbsent   tablePhase = "absent"
	tableCreating tablePhase = "creating"
	tablePublic   tablePhase = "public"
)

// tableModel is the porcupine model of the table life cycle, partitioned by table name. It doesn't
// model creation timeouts, because they are longer than a test run.
var tableModel = porcupine.Model{
	Partition:         partitionBy(func(in any) string { return in.(TableCall).Name }),
	Init:              func() any { return tableState{phase: tableAbsent} },
	Hash:              hashState[tableState],
	Step:              func(s, in, out any) (bool, any) { return stepTableModel(s.(tableState), in.(TableCall), out) },
	DescribeOperation: describeTableOp,
	DescribeState:     func(s any) string { return fmt.Sprintf("%s %d", s.(tableState).phase, s.(tableState).id) },
}

func stepTableModel(s tableState, call TableCall, out any) (bool, tableState) {
	after, want := applyTableCall(s, call)
	if out == nil {
		return true, after
	}
	got := out.(TableResponse)
	if call.Op == CreateTable && !want.Refused && !got.Refused {
		return true, tableState{tableCreating, got.ID} // accept whichever id was allocated
	}
	return got == want, after
}

func applyTableCall(s tableState, call TableCall) (tableState, TableResponse) {
	refused := TableResponse{Refused: true}
	switch call.Op {
	case CreateTable:
		if s.phase == tableAbsent {
			return tableState{phase: tableCreating}, TableResponse{}
		}
	case CommitTable:
		if s.phase != tableAbsent && s.id == call.ID {
			return tableState{tablePublic, s.id}, TableResponse{ID: call.ID}
		}
	case AbortTable:
		if s.phase == tableCreating && s.id == call.ID {
			return tableState{phase: tableAbsent}, TableResponse{ID: call.ID}
		}
	case DropTable:
		if s.phase == tablePublic {
			return tableState{phase: tableAbsent}, TableResponse{ID: s.id}
		}
	case GetTable:
		if s.phase == tablePublic {
			return s, TableResponse{ID: s.id}
		}
	}
	return s, refused
}

func describeTableOp(in, out any) string {
	call := in.(TableCall)
	text := fmt.Sprintf("%s %s", call.Op, call.Name)
	if call.ID != 0 {
		text += fmt.Sprintf(" (id %d)", call.ID)
	}
	if out == nil {
		return text + " → ?"
	}
	if response := out.(TableResponse); !response.Refused {
		return fmt.Sprintf("%s → id %d", text, response.ID)
	}
	return text + " → refused"
}
