package decisioncmd

import (
	"fmt"
	"strconv"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ordinalLimit is the lowest ordinal that the capacity policy ignores.
const ordinalLimit = 100_000

// checkIsLastPod returns an error unless a StatefulSet would remove the pod of node next.
func checkIsLastPod(nodes []*metasrvpb.Node, node uint64) error {
	byOrdinal, last := map[int]uint64{}, 0
	for _, n := range nodes {
		if !isScaledDatanode(n) {
			continue
		}
		id, label := n.GetPeer().GetId(), n.GetInfo().GetLabels()[ordinalLabel]
		switch ordinal, err := strconv.Atoi(label); {
		case label == "":
			return fmt.Errorf("node %d has no label %s. Set it to the number at the end of the pod's name", id, ordinalLabel)
		case err != nil || ordinal < 0 || ordinal >= ordinalLimit:
			return fmt.Errorf("node %d has the invalid ordinal %q. Set it to the number at the end of the pod's name", id, label)
		case byOrdinal[ordinal] != 0:
			return fmt.Errorf("nodes %d and %d both have the ordinal %d. Correct the label, or remove the node that is gone", byOrdinal[ordinal], id, ordinal)
		default:
			byOrdinal[ordinal], last = id, max(last, ordinal)
		}
	}
	if byOrdinal[last] != node {
		return fmt.Errorf("the pod of node %d goes next, because it has the highest ordinal, %d. Wait for new advice", byOrdinal[last], last)
	}
	return nil
}

// isScaledDatanode reports whether n counts for the metric metasrv_datanodes_wanted.
func isScaledDatanode(n *metasrvpb.Node) bool {
	return n.GetInfo().GetRole() != metasrvpb.NodeRole_NODE_ROLE_FRONTEND && n.GetInfo().GetGroup() == "" && !n.Legacy &&
		n.Drain != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
}
