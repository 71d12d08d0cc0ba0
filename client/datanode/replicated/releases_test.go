package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// disputed is the value that some releases refuse.
var disputed = []byte("disputed")

// release is a build of the program that counts.
type release struct {
	build    string
	versions datanode.DataVersions
	// refusesFrom is the first data version in which it refuses value, or 0. The default is
	// disputed.
	refusesFrom uint32
	value       string
	// format is the one of its snapshots. Restore reads the formats up to it.
	format uint32
	// padding is added to each snapshot, in bytes.
	padding int
	// hasLog makes the engine save each batch, as one with a write-ahead log does.
	hasLog bool
	// onRefusal runs before each refusal, unless it is nil.
	onRefusal func()
}

var (
	lenient = release{build: "lenient"}
	strict  = release{build: "strict", refusesFrom: 1}
	// gated is strict from data version 2 on, and onlyGated has dropped version 1.
	gated     = release{build: "gated", versions: datanode.DataVersions{Lowest: 1, Highest: 2}, refusesFrom: 2}
	onlyGated = release{build: "only-gated", versions: datanode.DataVersions{Lowest: 2, Highest: 2}, refusesFrom: 2}
)

func (r release) check(value []byte, version uint32) error {
	if r.refusesFrom == 0 || version < r.refusesFrom || string(value) != cmp.Or(r.value, string(disputed)) {
		return nil
	}
	if r.onRefusal != nil {
		r.onRefusal()
	}
	return fmt.Errorf("%s refuses it", r.build)
}

func (r release) newMachine(datanode.ReplicaInfo) *releaseMachine {
	return &releaseMachine{counters: counters{}, release: r, version: 1}
}

func (r release) program() program { return memoryProgram(1<<20, r.newMachine) }

// releaseMachine is counters with the rules of a release. Its snapshots begin with their version.
type releaseMachine struct {
	counters
	release release
	version uint32
}

func (m *releaseMachine) SetDataVersion(version uint32) { m.version = version }

func (m *releaseMachine) Apply(key string, value []byte) ([]byte, error) {
	if err := m.release.check(value, m.version); err != nil {
		return nil, err
	}
	return m.counters.Apply(key, value)
}

func (m *releaseMachine) Snapshot(w io.Writer) error {
	fmt.Fprintln(w, m.version, m.release.format)
	fmt.Fprint(w, strings.Repeat(" ", m.release.padding))
	return m.counters.Snapshot(w)
}

func (m *releaseMachine) Restore(r io.Reader) error {
	var version, format uint32
	if _, err := fmt.Fscanln(r, &version, &format); err != nil || version != m.version || format > m.release.format {
		return fmt.Errorf("a snapshot of version %d in version %d: %w", version, m.version, err)
	}
	return m.counters.Restore(r)
}

func (m *releaseMachine) CopyKeys(from StateMachine, keep func(string) bool) error {
	return m.counters.CopyKeys(from.(*releaseMachine).counters, keep)
}

// releaseEngine is a fileEngine with the rules of a release. It saves each refusal, so a restart
// finds whatever a replay has done.
type releaseEngine struct {
	*fileEngine
	release release
}

type releaseDiskMachine struct {
	*fileMachine
	release release
}

func (e releaseEngine) Open(info MachineInfo) (DiskMachine, error) {
	m, err := e.fileEngine.Open(info)
	return releaseDiskMachine{m.(*fileMachine), e.release}, err
}

func (m releaseDiskMachine) Apply(b Batch) error {
	for i, w := range b.Writes {
		b.Writes[i].Refusal = m.release.check(w.Value, b.DataVersion)
	}
	err := applyUnrefused(b, m.fileMachine.Apply)
	defer m.e.lock()()
	if m.release.hasLog || slices.ContainsFunc(b.Writes, func(w Write) bool { return w.Refusal != nil }) {
		m.e.save()
	}
	return err
}

// releaseCluster is a cluster with the table "t" of one region, whose nodes run releases.
type releaseCluster struct {
	*sharedCluster
	kind     string
	releases [4]release
}

const memoryKind, diskKind, sharedKind = "memory", "disk", "shared"

var localKinds, allKinds = []string{memoryKind, diskKind}, []string{memoryKind, diskKind, sharedKind}

func (c *releaseCluster) runNode(ctx context.Context, cfg Config) error {
	r := c.releases[cfg.ID-1]
	cfg.Build = r.build
	cfg.DataVersions = r.versions
	cfg.SnapshotBytes = 0 // the log keeps the writes of a test
	cfg.LogBytes = 0
	cfg.MaxLogBytes = 0
	switch c.kind {
	case memoryKind:
		return Run(ctx, cfg, r.newMachine)
	case sharedKind:
		store := storetest.Intercept(&c.store, func(ctx context.Context, call storetest.Call) error {
			if c.node(cfg.ID).crashed.Load() {
				return net.ErrClosed
			}
			return c.gates[cfg.ID-1].Intercept(ctx, call)
		})
		return RunShared(ctx, cfg, store, r.newMachine)
	}
	return RunEngine(ctx, cfg, func(dir string) (releaseEngine, error) {
		e, err := openFileEngine(dir, c.node(cfg.ID))
		return releaseEngine{e, r}, err
	})
}

// simulateReleases runs a test for each kind of datanode. All nodes begin with the release first.
func simulateReleases(t *testing.T, kinds []string, first release, test func(t *testing.T, c *releaseCluster)) {
	t.Parallel()
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			c := &releaseCluster{sharedCluster: &sharedCluster{}, kind: kind, releases: [4]release{first, first, first}}
			simulateNewCluster(t, func(base *cluster) func(context.Context, Config) error {
				c.cluster = base
				return c.runNode
			}, func(t *testing.T, _ *cluster) {
				time.Sleep(2 * time.Second)
				c.createTable()
				c.count(firstSnapshotSeq, nil)
				test(t, c)
			})
		})
	}
}

func (c *releaseCluster) createTable() {
	if c.kind == sharedKind {
		c.must(c.CreateSharedTable(c.t.Context(), frontend.KeyValueTable("t", 1, 1)))
		return
	}
	table := frontend.KeyValueTable("t", 1, 3)
	table.MinInSyncReplicas = 2
	c.must(c.CreateTable(c.t.Context(), table))
}

// switchTo ends the nodes in the given way, and then starts them with a release.
func (c *releaseCluster) switchTo(r release, end func(*node), nodes ...*node) {
	for _, n := range nodes {
		end(n)
	}
	for _, n := range nodes {
		c.releases[n.id-1] = r
		c.start(n)
	}
	time.Sleep(10 * time.Second)
}

// addNode starts a fourth datanode.
func (c *releaseCluster) addNode(r release) { c.switchTo(r, alreadyDown, c.newNode()) }

func inOrder(n *node) { n.stop() }

func alreadyDown(*node) {}

// crashAll kills all nodes at the same moment, so that none hears from another.
func (c *releaseCluster) crashAll(*node) {
	var killing sync.WaitGroup
	for _, n := range c.nodes {
		killing.Go(func() { c.kill(n) })
	}
	killing.Wait()
}

func (c *releaseCluster) lead(n *node) {
	if leader, _ := c.rolesOfFirstRegion(); leader != n {
		transfer := &metasrvpb.TransferRegionLeader{RegionId: uint64(c.firstRegion("t")), ToNodeId: uint64(n.id)}
		resp, err := c.Metasrv().Cluster().StartProcedure(c.t.Context(), &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{TransferRegionLeader: transfer},
		})
		c.await(resp.GetProcedure(), err)
	}
}

func (c *releaseCluster) write(value []byte) error {
	_, err := c.Write(c.t.Context(), "t", "k", value)
	return err
}

// leaveWriteToSuccessor lets n lead with the strict release, and log a disputed write. It crashes
// before it records the refusal, so the next leader decides. That one must apply the write.
func (c *releaseCluster) leaveWriteToSuccessor(n *node) {
	refused := make(chan struct{})
	crashing := strict
	crashing.onRefusal = sync.OnceFunc(func() {
		n.crashed.Store(true)
		c.net.Crash(n.host)
		close(refused)
	})
	c.switchTo(crashing, inOrder, n)
	c.lead(n)
	written := make(chan error)
	go func() { written <- c.write(disputed) }()
	<-refused
	c.kill(n)
	c.loseOutcomes(n)
	c.must(<-written)
}

// loseOutcomes deletes the recorded outcomes of a node that doesn't run.
func (c *releaseCluster) loseOutcomes(n *node) {
	c.must(os.RemoveAll(filepath.Join(n.dir, journalFile)))
}

func (c *releaseCluster) wantRefused(by release) {
	c.t.Helper()
	if err := c.write(disputed); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), by.build+" refuses it") {
		c.t.Errorf("got %v, want the refusal of %s", err, by.build)
	}
}

// wantEverywhere checks the count on each replica, after the writes of simulateReleases.
func (c *releaseCluster) wantEverywhere(writes int) {
	c.t.Helper()
	if want := fmt.Sprint(firstSnapshotSeq + writes); c.kind == sharedKind {
		c.wantCount(want)
	} else {
		c.wantOnEachNode(want)
	}
}

// replicaFolders returns the folders of all replicas. Their names change when one is rebuilt.
func (c *releaseCluster) replicaFolders() (folders []string) {
	for _, n := range c.nodes {
		found, err := filepath.Glob(filepath.Join(n.dir, "region-*"))
		c.must(err)
		folders = append(folders, found...)
	}
	return folders
}

// keepsReplicas returns a function that checks that no replica has been rebuilt meanwhile.
func (c *releaseCluster) keepsReplicas() func() {
	before := c.replicaFolders()
	return func() {
		if after := c.replicaFolders(); !slices.Equal(before, after) {
			c.t.Errorf("the replicas %v have become %v", before, after)
		}
	}
}

// wantStatus waits until a problem or a notice has all parts, and none blames a disk.
func (c *releaseCluster) wantStatus(parts ...string) {
	c.t.Helper()
	var text string
	for range 60 {
		health, err := c.Metasrv().Cluster().GetHealth(c.t.Context(), &metasrvpb.GetHealthRequest{})
		c.must(err)
		status, err := c.Metasrv().Cluster().Status(c.t.Context(), &metasrvpb.StatusRequest{})
		c.must(err)
		text = fmt.Sprint(health.GetDetails(), status.GetNotices())
		if !strings.Contains(text, "disk") && !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
			return
		}
		time.Sleep(time.Second)
	}
	c.t.Errorf("the status is %s, want %q", text, parts)
}

func (c *releaseCluster) wantUnavailable() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	if value, err := c.Read(ctx, "t", "k", nil); err == nil {
		c.t.Errorf("a read returns %s", value)
	}
}

// wantEqualReplicas compares the states of the replicas of each region.
func (c *releaseCluster) wantEqualReplicas() {
	c.t.Helper()
	time.Sleep(time.Minute)
	list, err := c.Metasrv().Cluster().ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
	c.must(err)
	for _, region := range list.GetRegions() {
		started, err := c.Metasrv().Cluster().VerifyRegions(c.t.Context(), &metasrvpb.VerifyRegionsRequest{RegionIds: []uint64{region.GetRegionId()}})
		c.must(err)
		time.Sleep(5 * time.Second)
		ended, err := c.Metasrv().Cluster().CheckVerification(c.t.Context(), &metasrvpb.CheckVerificationRequest{Regions: started.GetRegions()})
		c.must(err)
		if ended.GetRegions()[0].GetResult() != metasrvpb.RegionVerification_RESULT_EQUAL {
			c.t.Errorf("the replicas are not equal: %v", ended)
		}
	}
}
