package recorder

import (
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/mention"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// nodeName implements mention.NodeNames with the current registrations.
func (r *Recorder) nodeName(id uint64) string {
	var labels map[string]string
	r.term.Node.Glance(func(v state.View) {
		record, _ := heartbeat.Node(v, metasrv.NodeID(id)) // a removed node has no name
		labels = record.GetInfo().GetLabels()
	})
	return mention.NodeName(labels)
}

// withNodeNames adds the names of nodes to the message of an event about nodes. The stored message
// keeps them after a node is removed. The names of tables stay unchanged.
func (e event) withNodeNames(names mention.NodeNames) event {
	if len(e.NodeIds) == 0 || e.Class == classProblem { // health.Evaluate has named the nodes of a problem
		return e
	}
	text, _, _ := strings.Cut(e.Event.Message, beforeTableNames)
	if named := names.AddTo(text); named != text {
		e.Event.Message = clip(named + e.Event.Message[len(text):])
	}
	return e
}
