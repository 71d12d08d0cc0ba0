package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NodeLacksAbilities describes a datanode that was downgraded while it has replicas of tables that
// require the missing abilities. otherNodeCount is the number of other such datanodes.
func NodeLacksAbilities(node metasrv.NodeID, missing metasrvpb.AbilitySet, replicas, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d lacks %s, required by %s on it, so requests may fail or return outdated rows",
		node, missing.Phrase(), plural.Count(uint64(replicas), "replica"))
	if otherNodeCount > 0 {
		text += ". Abilities are missing on " + plural.Count(uint64(otherNodeCount), "more node")
	}
	return rowOf("missing_ability").problem("%s", text).
		suchAs(nodeSubject(node)).
		drain("Upgrade the datanode again, or move its replicas away", node)
}
