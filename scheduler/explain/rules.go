package explain

import (
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// labelledReplica is a replica with the labels of its node.
type labelledReplica struct {
	*metasrvpb.ReplicaExplanation
	labels map[string]string
}

// addViolations adds to the reason of each replica the placement rules that it violates. It skips
// replicas on removed nodes.
func (r *Region) addViolations(v state.View, id metasrv.TableID, all placement.Rules) error {
	table, err := catalog.GetStoredTable(v, id)
	if err != nil {
		return err
	}
	rules := all.For(id, table.Name)
	var earlier []labelledReplica
	for _, e := range r.Replicas {
		node, err := heartbeat.Node(v, metasrv.NodeID(e.NodeId))
		if errors.Is(err, metasrv.ErrNodeNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		replica := labelledReplica{e, node.GetInfo().GetLabels()}
		for i := range rules {
			if text := replica.violationOf(&rules[i], earlier); text != "" {
				e.Reason += "; " + text
			}
		}
		if r.Running == 0 { // the source and the target of a move may share a label
			earlier = append(earlier, replica)
		}
	}
	return nil
}

// violationOf describes how r violates a rule, alone or with one of the others, or returns "".
func (r labelledReplica) violationOf(rule *placement.Rule, others []labelledReplica) string {
	switch matches := rule.MatchesLabels(r.labels); {
	case rule.Leaders && r.Leader && !matches:
		return fmt.Sprintf("violates the leader rule %q (%s)", rule.Name, rule.FormatConditions())
	case rule.Leaders:
		return ""
	case !matches:
		return fmt.Sprintf("violates the rule %q (%s)", rule.Name, rule.FormatConditions())
	}
	for _, other := range others {
		if rule.Spread != "" && other.labels[rule.Spread] == r.labels[rule.Spread] {
			return fmt.Sprintf("has the same %s as node %d, despite the rule %q", rule.Spread, other.NodeId, rule.Name)
		}
	}
	return ""
}
