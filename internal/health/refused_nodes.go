package health

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv"
)

// RefusedNode is a process that the metasrv leader has not accepted as the node ID.
type RefusedNode struct {
	ID metasrv.NodeID
	// Addr is an address or a host, or is empty if both are unknown.
	Addr, Reason string
}

// NodesRefused describes processes whose registration is refused. nodes must not be empty.
func NodesRefused(nodes []RefusedNode) Problem {
	return rowOf("refused_node").problem("metasrv refuses %s", describeRefusals(nodes)).
		suchAs(nodeSubject(nodes[0].ID)).
		run("Correct that, and start the process again if it has ended. Then check again", "metactl status")
}

// NodesDuplicated describes processes that want the ids of running nodes. nodes must not be empty.
func NodesDuplicated(nodes []RefusedNode) Problem {
	return rowOf("duplicate_node").problem("a second process wants the id of a node, and may take it when that node stops: %s", describeRefusals(nodes)).
		suchAs(nodeSubject(nodes[0].ID)).
		run("Unless it replaces that node, stop it, or give it a name and an id of its own. Then check again", "metactl status")
}

func describeRefusals(nodes []RefusedNode) string {
	var texts []string
	for _, n := range nodes {
		texts = append(texts, fmt.Sprintf("the process at %s as node %d (%s)", cmp.Or(n.Addr, "an unknown address"), n.ID, n.Reason))
	}
	return joinExamples(texts)
}

// Takeover describes a datanode whose id has gone to a second process with another data folder.
type Takeover struct {
	Node metasrv.NodeID
	// First has lost the id, and Second has it.
	First, Second Contender
}

// Contender is one of the two processes of a Takeover.
type Contender struct {
	Addr string
	// Runs is true if the process sends heartbeats, or waits for the id.
	Runs bool
	// LastReplica is a region whose only complete replica is in the process's data folder, or 0.
	LastReplica metasrv.RegionID
}

// NodeTakenOver describes t. It is a notice unless the first process has a last replica.
func NodeTakenOver(t Takeover) Problem {
	first, second := "the process at "+t.First.Addr, "the process at "+t.Second.Addr
	text := fmt.Sprintf("%s has taken over the id of datanode %d from %s, with another data folder", second, t.Node, first)
	if t.First.Runs {
		text += fmt.Sprintf(". The process at %s waits for the id", t.First.Addr)
	}
	for _, c := range []Contender{t.First, t.Second} {
		if c.LastReplica != 0 {
			text += fmt.Sprintf(". The folder at %s has the last complete replica of region %s", c.Addr, c.LastReplica)
		}
	}
	p := rowOf("node_taken_over").problem("%s", text).about(nodeSubject(t.Node)).severityIf(t.First.LastReplica == 0, severityNotice)
	if t.First.LastReplica == 0 {
		p = p.run("The folder at "+t.First.Addr+" has no last replica. Stop its process for good, and keep the folder until the cluster is healthy",
			cmdAwaitCatchUp)
		if t.First.Runs && t.Second.LastReplica == 0 {
			p = p.advise("Or, to give the id back, stop " + second)
		}
		return p
	}
	if t.Second.LastReplica != 0 {
		return p.moveBeforeReturn(t, first, second)
	}
	advice := "Start " + first + " with its data folder"
	switch {
	case t.Second.Runs && t.First.Runs:
		advice = "Stop " + second + " for good"
	case t.Second.Runs:
		advice = "If the folder at " + t.First.Addr + " still exists, stop " + second + " for good, and start a process with that folder"
	}
	return p.run(advice+". Then wait for the regions", cmdAwaitCatchUp).recoverUnlessRunning(t.First)
}

// recoverUnlessRunning adds the step for the case that the folder of c is lost.
func (p Problem) recoverUnlessRunning(c Contender) Problem {
	if c.Runs {
		return p
	}
	return p.inspect("If the folder at "+c.Addr+" is lost for good, see what going on without it would lose", "metactl region recover "+c.LastReplica.String())
}

// moveBeforeReturn adds the steps for a takeover in which regions need both processes.
func (p Problem) moveBeforeReturn(t Takeover, first, second string) Problem {
	p = p.advise("Keep both folders. The id doesn't go back until the regions at " + t.Second.Addr + " have a complete replica elsewhere")
	if !t.Second.Runs {
		p = p.advise("Start " + second + " again")
	}
	return p.move("To move such a region away, one at a time", Move{t.Second.LastReplica, t.Node}).
		advise("When none is left, stop " + second + ", and start " + first).
		recoverUnlessRunning(t.First).
		recoverUnlessRunning(t.Second)
}
