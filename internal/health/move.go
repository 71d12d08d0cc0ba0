package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Move is an advised change that needs a datanode for new replicas. It drains From if Region is 0,
// and adds a replica if From is 0.
type Move struct {
	Region metasrv.RegionID
	From   metasrv.NodeID
}

// MoveOf returns the move that the advice for r may suggest, or the zero Move.
func MoveOf(r *metasrvpb.RegionRemedy) Move {
	switch r.GetStep() {
	case metasrvpb.RegionStep_REGION_STEP_START_NODE, metasrvpb.RegionStep_REGION_STEP_MEND_DISK:
		return Move{From: metasrv.NodeID(r.NodeId)}
	case metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA:
		return Move{Region: metasrv.RegionID(r.RegionId)}
	case metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA:
		return Move{metasrv.RegionID(r.RegionId), metasrv.NodeID(r.NodeId)}
	}
	return Move{}
}

func (m Move) command() string {
	switch {
	case m.Region == 0:
		return "metactl node drain " + m.From.String()
	case m.From == 0:
		return "metactl region add-replica " + m.Region.String()
	}
	return fmt.Sprintf("metactl region migrate %s --from %d", m.Region, m.From)
}

// move adds a step that starts m. advice ends with a whole sentence, or with a purpose such as
// "To move it".
func (p Problem) move(advice string, m Move) Problem {
	p.advisedMove = m
	return p.run(advice, m.command())
}

// drain adds a step that drains node.
func (p Problem) drain(advice string, node metasrv.NodeID) Problem {
	return p.move(advice, Move{From: node})
}

// AdvisedMove returns the move that a step of p starts, and whether there is one.
func (p Problem) AdvisedMove() (Move, bool) { return p.advisedMove, p.advisedMove != Move{} }

// WithoutTarget returns p for a cluster in which no datanode can take the replicas of the advised
// move. drained is a live datanode that is drained, or 0.
func (p Problem) WithoutTarget(drained metasrv.NodeID) Problem {
	command := p.advisedMove.command()
	i := slices.IndexFunc(p.steps, func(s step) bool { return s.command == command })
	if i < 0 {
		return p
	}
	purpose := p.steps[i].advice
	if sentences := strings.Split(purpose, ". "); !strings.HasPrefix(sentences[len(sentences)-1], "To ") {
		purpose += ". For that"
	}
	fix := step{advice: purpose + ", first start another datanode"}
	if drained != 0 && drained != p.advisedMove.From {
		fix = step{fmt.Sprintf("%s, or undrain node %d", fix.advice, drained), fmt.Sprintf("metactl node undrain %d", drained)}
	}
	p.steps, p.advisedMove = slices.Clone(p.steps), Move{}
	p.steps[i] = fix
	if p.command != command {
		return p
	}
	p.command = fix.command
	return p.run("Then check again", cmdAwaitCatchUp)
}
