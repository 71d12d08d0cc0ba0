package kithistory

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/internal/devtools/disputed"
	"github.com/metasrv/metasrv/internal/devtools/keyhistory"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var disputedProgram = flag.String("disputed", "", "the datanodes of package disputed, without their endings -1 and -2")

// writesBetweenSteps is low, because the six clusters of a round share the machine.
const writesBetweenSteps = 50

// releasesRun is a cluster whose datanodes change between the releases 1 and 2 of package disputed.
type releasesRun struct {
	*run
	gated bool
	// releases has the release that each datanode runs, or ran last.
	releases [kitcluster.Size]int
	// lowest is the lowest release that may still start.
	lowest int
	// replicas has the ids of all replicas since the last split or merge.
	replicas []uint64
}

// Each round runs all kinds of programs, with and without the version gate, from its own seed.
func TestReleases(t *testing.T) {
	if *disputedProgram == "" {
		t.Skip("make release-history runs it")
	}
	first := seed.ForSingleRun(t)
	for round := range uint64(max(1, *duration/time.Minute)) {
		t.Run(fmt.Sprint("SEED=", first+round), func(t *testing.T) {
			stream := uint64(0)
			for _, gate := range []string{"gated", "undeclared"} {
				for _, kind := range []string{"machine", "engine", "shared"} {
					stream++
					random := rand.New(rand.NewPCG(first+round, stream))
					t.Run(gate+"/"+kind, func(t *testing.T) {
						t.Parallel()
						r := &releasesRun{run: &run{t: t, random: random, history: keyhistory.New(), disputes: true}, gated: gate == "gated", lowest: 1}
						r.startKind(kind)
						r.checkReleases()
					})
				}
			}
		})
	}
}

func (r *releasesRun) startKind(kind string) {
	cfg := clusterConfig(dirKeptOnFailure(r.t))
	cfg.Timeout = time.Minute
	cfg.NodeFlags = []string{fmt.Sprint("-gated=", r.gated), fmt.Sprint("-engine=", kind == "engine")}
	if kind == "shared" {
		cfg.Store = filepath.Join(cfg.Dir, "store")
	}
	cfg.Datanode = *disputedProgram + "-1"
	cfg.Released = map[int]string{}
	r.releases = [kitcluster.Size]int{1, 1, 1}
	r.start(cfg)
	r.replicas = r.replicaIDs()
}

func (r *releasesRun) checkReleases() {
	defer r.history.Check(r.t, r.Dir) // also if the cluster doesn't recover
	stopClients := r.startClients()
	defer stopClients()
	stopSlowReader := r.startSlowReader(3 * maxQueryTime) // writes wait for these queries
	defer stopSlowReader()
	if r.gated {
		r.holdDataVersion()
	}
	r.awaitWrites()

	steps := r.restarts()
	if r.Store == "" {
		steps = append(steps, fault{"split", func(int) { r.split() }})
	}
	r.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range steps {
		r.take(step)
	}
	if r.gated {
		r.raiseDataVersion()
	}
	stopSlowReader()
	stopClients()
	r.finishRollout(r.releases[0])
	r.readAllKeys()
	r.checkNoneRebuilt()
	r.checkReplicasAreEqual()
}

// restarts returns the ways to change releases.
func (r *releasesRun) restarts() []fault {
	return []fault{
		{"stop", func(node int) { r.replace(syscall.SIGTERM, 0, node) }},
		{"stop all", func(int) { r.replace(syscall.SIGTERM, 0, allNodes...) }},
		{"kill", func(node int) { r.replace(syscall.SIGKILL, r.upTo(pastLease), node) }},
		{"kill all", func(int) { r.replace(syscall.SIGKILL, 0, allNodes...) }},
	}
}

func (r *releasesRun) take(step fault) {
	node := r.chooseNode()
	r.logf("%s (datanode %d)", step.name, node+1)
	step.inject(node)
	r.awaitWrites()
}

func (r *releasesRun) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// replace restarts datanodes at the same time. Most often, all get the release that the first one
// didn't run. Otherwise each draws its own.
func (r *releasesRun) replace(signal syscall.Signal, downtime time.Duration, nodes ...int) {
	other := 3 - r.releases[nodes[0]]
	mixed := r.random.IntN(4) == 0
	next := map[int]int{}
	for _, node := range nodes {
		next[node] = other
		if mixed {
			next[node] = 1 + r.random.IntN(2)
		}
	}
	r.restartWith(signal, downtime, next)
}

// restartWith ends datanodes, and starts each with its release in next.
func (r *releasesRun) restartWith(signal syscall.Signal, downtime time.Duration, next map[int]int) {
	for node := range next {
		must(r.t, r.Nodes[node].CheckRunning())
		must(r.t, r.Nodes[node].Signal(signal))
	}
	for node := range next {
		r.awaitExit(node, signal)
	}
	time.Sleep(downtime)
	for _, node := range slices.Sorted(maps.Keys(next)) {
		r.releases[node] = max(r.lowest, next[node])
		r.Released[node] = fmt.Sprint(*disputedProgram, "-", r.releases[node])
		must(r.t, r.StartNode(node))
	}
	r.logf("the datanodes run the releases %v", r.releases)
	must(r.t, r.AwaitRegistered(r.t.Context()))
}

func (r *releasesRun) awaitExit(node int, signal syscall.Signal) {
	select {
	case <-r.Nodes[node].Done():
	case <-time.After(r.Timeout):
		r.t.Fatalf("datanode %d doesn't end", node+1)
	}
	if signal == syscall.SIGTERM && !r.Nodes[node].State().Success() {
		r.t.Fatal(r.Nodes[node].Wait())
	}
}

// split splits all regions. The new regions have new replicas.
func (r *releasesRun) split() {
	if r.gated {
		r.awaitAsOperator(r.CheckInSync)
	} else {
		r.finishRollout(r.releases[0]) // a blocked replica rolls a split back
	}
	r.checkNoneRebuilt()
	r.splitOrMerge(func() {})
	r.replicas = r.replicaIDs()
}

// advice finds the release that a blocked region needs, and the id of a datanode that may run it.
// On shared storage, any datanode may.
var advice = regexp.MustCompile(`[Rr]un build release-(\d)/\S+ on (?:node (\d)|a datanode)`)

// awaitAsOperator follows the advice of metactl status, until it shows no outage and check passes.
func (r *releasesRun) awaitAsOperator(check func(context.Context) error) {
	must(r.t, r.Await(r.t.Context(), func(ctx context.Context) error {
		health, err := r.Client.Metasrv().Cluster().GetHealth(context.WithoutCancel(ctx), &metasrvpb.GetHealthRequest{})
		if err != nil {
			return err
		}
		problems := strings.Join(health.GetProblems(), "\n")
		if match := advice.FindStringSubmatch(problems); match != nil {
			r.logf("status says: %s", problems)
			r.follow(match[1], match[2])
		}
		if health.GetOutage() {
			return fmt.Errorf("an outage: %s", problems)
		}
		return check(context.WithoutCancel(ctx))
	}))
}

func (r *releasesRun) awaitWrites() { r.awaitAsOperator(r.progressFromNow(writesBetweenSteps)) }

// finishRollout gives one datanode after the other a release, and waits until all replicas are in
// sync. The advice of metactl status may send a datanode back for a while.
func (r *releasesRun) finishRollout(release int) {
	r.awaitAsOperator(func(ctx context.Context) error {
		node := slices.IndexFunc(r.releases[:], func(running int) bool { return running != release })
		if node < 0 {
			return r.CheckInSync(ctx)
		}
		r.restartWith(syscall.SIGTERM, 0, map[int]int{node: release})
		return fmt.Errorf("datanode %d has just got release %d", node+1, release)
	})
}

// follow restarts a datanode with a release, as the advice says.
func (r *releasesRun) follow(release, nodeID string) {
	if r.gated {
		r.t.Fatal("with the gate, no region may need a build")
	}
	number, err := strconv.Atoi(release)
	must(r.t, err)
	id, err := strconv.Atoi(cmp.Or(nodeID, fmt.Sprint(1+r.random.IntN(kitcluster.Size))))
	must(r.t, err)
	r.restartWith(syscall.SIGTERM, 0, map[int]int{id - 1: number})
	time.Sleep(pastLease) // the next advice may stop the same datanode
}

func (r *releasesRun) holdDataVersion() {
	_, err := r.Client.Metasrv().Cluster().HoldDataVersion(r.t.Context(), &metasrvpb.HoldDataVersionRequest{SharedStoreId: r.storeID()})
	must(r.t, err)
}

// storeID returns the id of the shared store, or 0.
func (r *releasesRun) storeID() uint64 {
	resp, err := r.Client.Metasrv().Cluster().GetNode(r.t.Context(), &metasrvpb.GetNodeRequest{NodeId: 1})
	must(r.t, err)
	return resp.GetNode().GetInfo().GetSharedStoreId()
}

// raiseDataVersion ends the upgrade, releases the hold, and restarts datanodes during the rise.
func (r *releasesRun) raiseDataVersion() {
	r.lowest = 2
	r.finishRollout(2)
	must(r.t, r.checkRules(r.t.Context(), 1))
	r.logf("release the data version")
	_, err := r.Client.Metasrv().Cluster().ReleaseDataVersion(r.t.Context(), &metasrvpb.ReleaseDataVersionRequest{SharedStoreId: r.storeID()})
	must(r.t, err)
	time.Sleep(r.upTo(lease))
	restarts := r.restarts()
	r.take(restarts[r.random.IntN(len(restarts))])
	must(r.t, r.Await(r.t.Context(), func(ctx context.Context) error { return r.checkRules(ctx, 2) }))
	r.awaitWrites()
}

// checkRules returns nil if a region applies the given rules, and no others.
func (r *releasesRun) checkRules(ctx context.Context, want uint32) error {
	for _, rules := range []uint32{1, 2} {
		_, err := r.Client.Write(ctx, kitcluster.Table, "rules", []byte(disputed.Value("probe", rules)))
		if rules == want && err != nil || rules != want && !errors.Is(err, replicated.ErrRefused) {
			return fmt.Errorf("want the rules %d, but a value for the rules %d has the result %w", want, rules, err)
		}
	}
	return nil
}

func (r *releasesRun) regions() []*metasrvpb.RegionInfo {
	regions, err := r.ListRegions(r.t.Context())
	must(r.t, err)
	return regions
}

func (r *releasesRun) replicaIDs() (ids []uint64) {
	for _, region := range r.regions() {
		for _, replica := range region.GetReplicas() {
			ids = append(ids, replica.GetReplicaId())
		}
	}
	slices.Sort(ids)
	return ids
}

// checkNoneRebuilt relies on the new id of a rebuilt replica. On shared storage, moves change ids.
func (r *releasesRun) checkNoneRebuilt() {
	if now := r.replicaIDs(); r.Store == "" && !slices.Equal(now, r.replicas) {
		r.t.Errorf("VIOLATION: replicas were rebuilt: their ids were %v, and are %v", r.replicas, now)
	}
}

// checkReplicasAreEqual finds a changed outcome on a follower that has never led since.
func (r *releasesRun) checkReplicasAreEqual() {
	if r.Store != "" {
		return
	}
	cluster := r.Client.Metasrv().Cluster()
	for _, region := range r.regions() {
		var results []*metasrvpb.RegionVerification
		must(r.t, r.Await(r.t.Context(), func(ctx context.Context) error {
			if len(results) == 0 || results[0].GetResult() == metasrvpb.RegionVerification_RESULT_INCOMPLETE {
				started, err := cluster.VerifyRegions(ctx, &metasrvpb.VerifyRegionsRequest{RegionIds: []uint64{region.GetRegionId()}})
				must(r.t, err)
				results = started.GetRegions()
			}
			checked, err := cluster.CheckVerification(ctx, &metasrvpb.CheckVerificationRequest{Regions: results})
			must(r.t, err)
			results = checked.GetRegions()
			if results[0].GetResult() == metasrvpb.RegionVerification_RESULT_DIFFERENT {
				r.t.Fatalf("VIOLATION: the replicas differ: %v", results[0])
			}
			if results[0].GetResult() != metasrvpb.RegionVerification_RESULT_EQUAL {
				return fmt.Errorf("the replicas are not compared: %v", results[0])
			}
			return nil
		}))
	}
}
