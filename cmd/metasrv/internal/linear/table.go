package linear

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// TableOp is the kind of an operation on a table's name.
type TableOp string

// The operations on tables.
const (
	// CreateTable reserves the name. The response has the table's id.
	CreateTable TableOp = "create"
	// CommitTable makes the table with an id public. AbortTable ends its creation.
	CommitTable TableOp = "commit"
	AbortTable  TableOp = "abort"
	// DropTable drops the public table with the name. The response has its id.
	DropTable TableOp = "drop"
	// GetTable reads the public table with the name.
	GetTable TableOp = "get"
)

// TableCall is an operation on a table's name.
type TableCall struct {
	Op   TableOp
	Name string
	// ID is the id of the table to commit or to abort.
	ID uint64
}

// TableResponse is the response to a TableCall. Refused has these reasons: a table with the name
// exists (create), the creation has ended (commit, abort), or no public table has the name (drop,
// get).
type TableResponse struct {
	Refused bool
	ID      uint64
}

type tableState struct {
	phase tablePhase
	// id is 0 if the response to the creation is unknown.
	id uint64
}

type tablePhase string

const (
	tableAbsent   tablePhase = "absent"
	tableCreating tablePhase = "creating"
	tablePublic   tablePhase = "public"
)

// tableModel is the sequential model of a table's name. Only AbortTable ends creations, because
// their deadlines are later than the end of the history.
var tableModel = porcupine.Model{
	Partition:         partitionBy(func(in any) string { return in.(TableCall).Name }),
	Init:              func() any { return tableState{phase: tableAbsent} },
	Step:              func(s, in, out any) (bool, any) { return stepTable(s.(tableState), in.(TableCall), out) },
	DescribeOperation: describeTable,
	DescribeState:     func(s any) string { return fmt.Sprintf("%s %d", s.(tableState).phase, s.(tableState).id) },
}

func stepTable(s tableState, call TableCall, out any) (bool, tableState) {
	after, want := runTable(s, call)
	if out == nil {
		return true, after
	}
	got := out.(TableResponse)
	if call.Op == CreateTable && !want.Refused && !got.Refused {
		return true, tableState{tableCreating, got.ID} // any id is right here
	}
	return got == want, after
}

func runTable(s tableState, call TableCall) (tableState, TableResponse) {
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

func describeTable(in, out any) string {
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
