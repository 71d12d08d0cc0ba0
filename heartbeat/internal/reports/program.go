package reports

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxStranded limits Node.Stranded.
const maxStranded = 64

// RecordProgram stores the program and the ProgramReport that req has for node.
func (n *Node) RecordProgram(node metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
	if req.GetNode() != nil {
		n.Program = nodehealth.ProgramOf(req.GetNode())
	}
	if req.GetNodeStat() != nil || req.GetProgram() != nil {
		n.Blocked = n.Program.BlockedIn(node, req.GetProgram())
		n.Copies = nodehealth.CopiesIn(node, req.GetProgram())
		stranded := req.GetProgram().GetStranded()
		n.Stranded = slices.Clone(stranded[:min(len(stranded), maxStranded)])
	}
}
