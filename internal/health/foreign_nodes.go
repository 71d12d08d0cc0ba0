package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
)

const (
	// KindForeignDatanodes is the kind of DatanodesOfOtherCluster.
	KindForeignDatanodes = "foreign_datanodes"
	// ForeignNodeTTL is how long a refused datanode is reported. Kubernetes restarts a failing pod
	// after at most 5 minutes, and the datanode then needs time to open its folder.
	ForeignNodeTTL = 7 * time.Minute
	// maxForeignExamples limits the named clusters, and the named datanodes of each.
	maxForeignExamples = 3
)

// ForeignNode is a datanode of another cluster. Addr is empty if it is unknown.
type ForeignNode struct {
	Cluster uint64
	ID      metasrv.NodeID
	Addr    string
}

// DatanodesOfOtherCluster describes datanodes that the cluster own has refused. nodes must not be
// empty. A cluster without tables was probably bootstrapped after the members had lost their data.
func DatanodesOfOtherCluster(own uint64, nodes []ForeignNode, hasTables bool) Problem {
	byCluster := map[uint64][]string{}
	for _, n := range nodes {
		// "node 1" would name a node of this cluster.
		byCluster[n.Cluster] = append(byCluster[n.Cluster], fmt.Sprintf("id %d at %s", n.ID, cmp.Or(n.Addr, "an unknown address")))
	}
	clusters := slices.SortedFunc(maps.Keys(byCluster), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(len(byCluster[b]), len(byCluster[a])), cmp.Compare(a, b))
	})
	var groups []string
	for _, id := range clusters {
		groups = append(groups, fmt.Sprintf("%s of cluster %d (%s)", plural.Count(uint64(len(byCluster[id])), "datanode"), id, joinExamples(byCluster[id])))
	}
	p := rowOf(KindForeignDatanodes).problem("this cluster (%d) refuses datanodes of another cluster: %s", own, joinExamples(groups)).
		advise("Keep their data folders, which may have the only data left")
	correct := fmt.Sprintf("correct their metasrv endpoints, or stop them. The problem ends %.0f minutes after their last attempt", ForeignNodeTTL.Minutes())
	if hasTables {
		return p.run("This cluster has tables of its own, so "+correct, cmdAwaitCatchUp)
	}
	return p.run(fmt.Sprintf("This cluster has no tables. If its members have lost the data of cluster %d, stop them, and restore a backup "+
		"(see docs/backup.md or docs/kubernetes.md)", clusters[0]), cmdRestore).
		run("Without a backup", fmt.Sprint(cmdRebuildPrefix, clusters[0])).
		run("If the datanodes belong elsewhere, "+correct, cmdAwaitCatchUp)
}

func joinExamples(all []string) string {
	if more := len(all) - maxForeignExamples; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(all[:maxForeignExamples], ", "), more)
	}
	return strings.Join(all, ", ")
}
