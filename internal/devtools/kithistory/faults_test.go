package kithistory

import (
	"errors"
	"flag"
	"os"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/proc"
)

const (
	// lease is half of the default, so that more faults fit into a run.
	lease = 1500 * time.Millisecond
	// pastLease is long enough for a lease to expire, and for a failover to begin.
	pastLease = lease + time.Second
	// upgradedNode changes from -released to -program.
	upgradedNode = 1
)

var goesBack = flag.Bool("goes-back", false, "whether the datanode of -released can open a folder that -program has used")

var allNodes = []int{0, 1, 2}

// fault disturbs the cluster, and leaves all processes running.
type fault struct {
	name   string
	inject func(node int)
}

// faults returns all faults. metasrv gives no new replicas to a datanode in a crash loop, and
// counts crashes only since its own start. In this order, nothing waits for a crash loop to end.
func (r *run) faults() []fault {
	return []fault{
		{"pause", func(node int) { r.pause(r.Nodes[node]) }},
		{"orderly restart", r.restart},
		{"full disk in a split or merge", r.fillDisk},
		{"upgrade, if one is due", r.upgrade},
		{"kill in a split or merge", func(node int) { r.splitOrMerge(func() { r.kill(0, node) }) }},
		{"power cut of all in a split or merge", func(int) { r.splitOrMerge(func() { r.cutPower(allNodes...) }) }},
		{"pause between outages of metasrv", r.pauseBetweenOutages},
		{"empty disk", r.emptyDisk},
		{"kill and stay down", func(node int) { r.kill(pastLease+r.upTo(lease), node) }},
		{"power cut", func(node int) { r.cutPower(node) }},
		{"kill", func(node int) { r.kill(0, node) }},
		{"power cut of all", func(int) { r.cutPower(allNodes...) }},
		{"kill all", func(int) { r.kill(0, allNodes...) }},
		{"kill while metasrv is down", r.killWithoutMetasrv},
	}
}

func (r *run) upTo(limit time.Duration) time.Duration {
	return time.Duration(r.random.Int64N(int64(limit)))
}

func (r *run) pause(p *proc.Process) {
	p.Pause()
	time.Sleep(lease + r.upTo(lease))
	p.Resume()
}

// sendKill kills datanodes at the same time, and doesn't wait for their end.
func (r *run) sendKill(nodes []int) {
	for _, node := range nodes {
		must(r.t, r.Nodes[node].CheckRunning())
		must(r.t, r.Nodes[node].Signal(os.Kill))
	}
}

func (r *run) kill(downtime time.Duration, nodes ...int) {
	r.sendKill(nodes)
	time.Sleep(downtime)
	for _, node := range nodes {
		<-r.Nodes[node].Done()
		must(r.t, r.StartNode(node))
	}
}

// cutPower kills the datanodes first, so that they can't react to the errors of their disks.
func (r *run) cutPower(nodes ...int) {
	if r.disks == nil {
		r.kill(0, nodes...)
		return
	}
	r.sendKill(nodes)
	for _, node := range nodes {
		must(r.t, r.disks[node].powerOff())
	}
	for _, node := range nodes {
		<-r.Nodes[node].Done()
		must(r.t, r.disks[node].powerOn())
		must(r.t, r.StartNode(node))
	}
}

func (r *run) restart(node int) {
	must(r.t, r.Nodes[node].Stop())
	must(r.t, r.StartNode(node))
}

func (r *run) upgrade(int) {
	released := r.Released[upgradedNode]
	if released == "" {
		return
	}
	r.upgradeNode(upgradedNode)
	if !*goesBack {
		return
	}
	for _, end := range []func(int){r.restart, func(node int) { r.kill(0, node) }} {
		must(r.t, r.AwaitInSync(r.t.Context()))
		r.awaitProgress()
		r.Released[upgradedNode] = released
		end(upgradedNode)
		must(r.t, r.AwaitInSync(r.t.Context()))
		if strings.Contains(r.Nodes[upgradedNode].Output(), "is not served") {
			r.t.Fatalf("the release has not opened the whole folder: %s", r.Nodes[upgradedNode].Tail())
		}
		r.upgradeNode(upgradedNode)
	}
}

func (r *run) upgradeNode(node int) {
	delete(r.Released, node)
	r.restart(node)
}

func (r *run) fillDisk(node int) {
	if r.disks == nil {
		r.t.Log("skipped, because no disk is mounted")
		return
	}
	r.splitOrMerge(func() {
		free, err := r.disks[node].fill()
		must(r.t, err)
		time.Sleep(pastLease)
		must(r.t, free())
	})
}

func (r *run) emptyDisk(node int) {
	must(r.t, r.AwaitInSync(r.t.Context()))
	must(r.t, r.Rebuild(r.t.Context(), node))
}

func (r *run) killWithoutMetasrv(node int) {
	r.Member.Kill()
	time.Sleep(pastLease)
	r.kill(0, node)
	time.Sleep(time.Second)
	must(r.t, r.StartMember())
}

// pauseBetweenOutages replaces a leader that serves without a lease. When it resumes, metasrv can't
// tell it so.
func (r *run) pauseBetweenOutages(node int) {
	r.Member.Kill()
	time.Sleep(pastLease)
	r.Nodes[node].Pause()
	must(r.t, r.StartMember())
	time.Sleep(2 * pastLease)
	r.Member.Pause()
	r.Nodes[node].Resume()
	r.pause(r.Member)
}

// splitOrMerge calls disturb soon after the start of a split or a merge. If that rolls the
// procedure back, a second attempt must succeed.
func (r *run) splitOrMerge(disturb func()) {
	ctx := r.t.Context()
	start := func() uint64 {
		must(r.t, r.AwaitInSync(ctx))
		id, err := r.StartSplitOrMerge(ctx)
		must(r.t, err)
		return id
	}
	id := start()
	time.Sleep(r.upTo(lease / 2))
	disturb()
	err := r.AwaitProcedure(ctx, id)
	if errors.Is(err, kitcluster.ErrProcedureFailed) {
		r.t.Log(err)
		err = r.AwaitProcedure(ctx, start())
	}
	must(r.t, err)
}
