package kithistory

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
)

var releasedMetasrv = flag.String("released-metasrv", "", "the server of the release of -released, for the upgrade on shared storage")

// A cluster on a shared store in a folder is upgraded under load. Datanodes of each build open the
// checkpoints and logs that the other build has stored.
func TestUpgradeOnSharedStorage(t *testing.T) {
	if *releasedMetasrv == "" {
		t.Skip("make upgrade runs it")
	}
	r := &sharedRun{run: newRun(t)}
	r.startRelease()
	defer r.history.Check(t, r.Dir)
	stopClients := r.startClients()
	defer stopClients()

	const oldNode, newNode, lastNode = 0, 1, 2
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"store checkpoints with the release", r.awaitCheckpoints},
		{"upgrade a datanode", func() { r.upgradeNode(newNode) }},
		{"move all regions to the new datanode", func() { r.gatherOn(newNode) }},
		{"fail over to old datanodes", func() { r.failOver(newNode) }},
		{"upgrade metasrv", r.upgradeMember},
		{"upgrade another datanode", func() { r.upgradeNode(lastNode) }},
		{"move all regions to the old datanode", func() { r.gatherOn(oldNode) }},
		{"fail over to new datanodes", func() { r.failOver(oldNode) }},
		{"upgrade the last datanode", func() { r.upgradeNode(oldNode) }},
		{"turn batching on", func() { r.restartAll(batching()) }},
		{"offer batched regions to the release", r.checkReleaseRefusesBatchedRegions},
		{"turn batching off", func() { r.restartAll(nil) }},
		{"go back to the release", r.downgradeAll},
		{"upgrade a datanode, which purges the node logs", func() { r.upgradeNode(newNode) }},
	} {
		t.Log(time.Now().Format("15:04:05.000"), step.name)
		step.do()
		must(t, r.AwaitInSync(t.Context()))
		r.awaitProgress()
	}
	stopClients()
	r.checkStoreAndPurge()
}

// startRelease starts a cluster in which all processes run the release.
func (r *sharedRun) startRelease() {
	cfg := clusterConfig(dirKeptOnFailure(r.t))
	cfg.Regions = 3
	cfg.Store = filepath.Join(cfg.Dir, "store")
	cfg.ReleasedMetasrv = *releasedMetasrv
	cfg.Released = map[int]string{}
	for node := range kitcluster.Size {
		cfg.Released[node] = *releasedProgram
	}
	r.start(cfg)
	r.store = openStore(r.t, cfg.Store)
}

func (r *sharedRun) upgradeMember() {
	must(r.t, r.Member.Stop())
	r.ReleasedMetasrv = ""
	must(r.t, r.StartMember())
}

func (r *sharedRun) restartAll(flags []string) {
	r.NodeFlags = flags
	for _, node := range allNodes {
		r.restart(node)
	}
}

func (r *sharedRun) downgradeAll() {
	for _, node := range allNodes {
		r.Released[node] = *releasedProgram
		r.restart(node)
	}
}

// checkReleaseRefusesBatchedRegions kills all datanodes while their last writes are in node logs,
// and starts only the release. If it opened a region, the history would lose these writes.
func (r *sharedRun) checkReleaseRefusesBatchedRegions() {
	r.NodeFlags = nil
	for _, node := range allNodes {
		r.Released[node] = *releasedProgram
	}
	r.kill(0, allNodes...)
	r.await("the release refuses a region", func() bool {
		regions, err := r.ListRegions(r.t.Context())
		return err == nil && strings.Contains(fmt.Sprint(regions), "format 2 needs a later release")
	})
	clear(r.Released)
	r.NodeFlags = batching()
	r.kill(0, allNodes...)
}

// gatherOn moves all regions to one datanode, and waits until it has stored their checkpoints.
func (r *sharedRun) gatherOn(node int) {
	others := slices.Delete(slices.Clone(allNodes), node, node+1)
	for _, other := range others {
		must(r.t, r.Drain(r.t.Context(), other))
	}
	r.awaitCheckpoints()
	for _, other := range others {
		must(r.t, r.Undrain(r.t.Context(), other))
	}
}

// failOver kills a datanode, and starts it again after the others have served all its regions.
func (r *sharedRun) failOver(node int) {
	keys, err := r.KeysLedBy(r.t.Context(), node, fmt.Sprint("failover-", node, "-"))
	must(r.t, err)
	if len(keys) == 0 {
		r.t.Fatalf("datanode %d has no region", node+1)
	}
	r.Nodes[node].Kill()
	r.writeOnce(keys)
	must(r.t, r.StartNode(node))
}
