package kithistory

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/client/datanode/shared/s3"
	kitfrontend "github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/keyhistory"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	"github.com/metasrv/metasrv/internal/links"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// defaultLease is the lease of a cluster without flags.
	defaultLease = 3 * time.Second

	drainedRegions, maxDrainTime, maxDrainWait = 100, 10 * time.Second, time.Second
	// drainWritePause is the pause between two writes to each region that is drained. The
	// regions take turns, so some write meets the beginning of a move. More load would saturate a
	// server that shares two cores with the cluster.
	drainWritePause = 2 * time.Second
	// smallRegionBytes is the size of a drained region. The pings of all datanodes have less.
	smallRegionBytes = 32 << 10
	// emptyObjectBytes is the size of the header of a node log, and above that of a seal.
	emptyObjectBytes = 25
)

var extraTime = flag.Duration("extra-time", 0, "further time for a failover and a drain on shared storage, for a busy machine")

func batching() []string { return []string{"-batch-interval", "20ms"} }

// sharedRun is a cluster on shared storage.
type sharedRun struct {
	*run
	store   shared.Store
	proxies []*storeProxy
}

// startSharedCluster starts a cluster with default settings. Each of its datanodes reaches the
// store through a proxy.
func startSharedCluster(t testing.TB, cfg kitcluster.Config, server *url.URL, delay time.Duration) (*kitcluster.Cluster, []*storeProxy) {
	cfg.Metasrv, cfg.Datanode, cfg.Dir, cfg.Timeout = *metasrvProgram, *datanodeProgram, dirKeptOnFailure(t), time.Minute
	cfg.Store, cfg.NodeEnv, cfg.MetasrvFlags = testBucket+"/"+path.Base(cfg.Dir), map[int][]string{}, []string{"--log-level", "info"}
	var proxies []*storeProxy
	for node := range kitcluster.Size {
		proxies = append(proxies, startStoreProxy(t, server, delay))
		cfg.NodeEnv[node] = []string{"AWS_ENDPOINT_URL_S3=" + proxies[node].url}
	}
	cluster, err := kitcluster.Start(t.Context(), cfg)
	must(t, err)
	t.Cleanup(cluster.Close)
	return cluster, proxies
}

func openStore(t testing.TB, location string) shared.Store {
	store, err := s3.Open(location)
	must(t, err)
	return store
}

func TestSharedStorage(t *testing.T) {
	if *minioProgram == "" {
		t.Skip("make shared-storage runs it")
	}
	server := startMinIO(t, dirKeptOnFailure(t))
	t.Run("contract", func(t *testing.T) { storetest.CheckContract(t, openStore(t, testBucket+"/contract")) })
	t.Run("pages", func(t *testing.T) { checkPages(t, openStore(t, testBucket+"/pages")) })
	network := links.New()
	defer network.Close()
	for _, scenario := range []struct {
		name string
		cfg  kitcluster.Config
		run  func(*sharedRun)
	}{
		{"new datanodes", kitcluster.Config{Regions: 6}, underLoad((*sharedRun).replaceAll)},
		{"paused owner", kitcluster.Config{Regions: 3}, underLoad((*sharedRun).pauseOwner)},
		{"killed owner", kitcluster.Config{Regions: 24}, underLoad((*sharedRun).killOwner)},
		{"drain", kitcluster.Config{Regions: drainedRegions * kitcluster.Size, Links: network}, (*sharedRun).drain},
		{"batched, paused owner", kitcluster.Config{Regions: 3, NodeFlags: batching()}, underLoad((*sharedRun).pauseBatchingOwner)},
		{"batched, killed owner", kitcluster.Config{Regions: 24, NodeFlags: batching()}, underLoad((*sharedRun).killOwner)},
		{"switch", kitcluster.Config{Regions: 6}, underLoad((*sharedRun).switchLogs)},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			r := &sharedRun{run: newRun(t)}
			r.Cluster, r.proxies = startSharedCluster(t, scenario.cfg, server, 0)
			r.store = openStore(t, r.Store)
			defer r.history.Check(t, r.Dir)
			scenario.run(r)
			r.checkStoreAndPurge()
		})
	}
}

// checkStoreAndPurge reads all keys from the store alone, and then purges the table.
func (r *sharedRun) checkStoreAndPurge() {
	r.kill(0, allNodes...)
	r.readAllKeys()
	r.purge()
}

// checkPages lists and deletes more objects than one request can.
func checkPages(t *testing.T, store shared.Store) {
	var keys []string
	var uploads errgroup.Group
	uploads.SetLimit(8)
	for i := range 1100 {
		key := fmt.Sprintf("log/%04d", i)
		keys = append(keys, key)
		uploads.Go(func() error { return store.Create(t.Context(), key, []byte("a")) })
	}
	must(t, uploads.Wait())
	if listed := listKeys(t, store, "log/"); !slices.Equal(listed, keys) {
		t.Errorf("listed %d of %d objects", len(listed), len(keys))
	}
	must(t, store.Delete(t.Context(), keys))
	if left := listKeys(t, store, ""); len(left) > 0 {
		t.Errorf("%d objects are left", len(left))
	}
}

func listKeys(t *testing.T, store shared.Store, prefix string) (keys []string) {
	objects, err := shared.ListAll(t.Context(), store, prefix, "")
	must(t, err)
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys
}

// tableKeys returns the keys of the table's regions, definitions and tombstone.
func (r *sharedRun) tableKeys() []string {
	return listKeys(r.t, r.store, fmt.Sprint(r.Client.Metasrv().ClusterID(), "/"))
}

// latestCheckpoints returns the key of the last manifest, by the prefix of each region.
func latestCheckpoints(keys []string) map[string]string {
	latest := map[string]string{}
	for _, key := range keys {
		if region, _, ok := strings.Cut(key, "/checkpoint/"); ok {
			latest[region] = key
		}
	}
	return latest
}

func (r *sharedRun) await(what string, done func() bool) {
	r.t.Helper()
	must(r.t, r.Await(r.t.Context(), func(context.Context) error {
		if !done() {
			return errors.New("waited until " + what)
		}
		return nil
	}))
}

// awaitCheckpoints waits until each region has a new checkpoint, and has collected the one before.
func (r *sharedRun) awaitCheckpoints() {
	old := latestCheckpoints(r.tableKeys())
	r.await("all regions have new checkpoints", func() bool {
		return !slices.ContainsFunc(r.tableKeys(), func(key string) bool { return old[path.Dir(path.Dir(key))] == key })
	})
}

func underLoad(inject func(*sharedRun)) func(*sharedRun) {
	return func(r *sharedRun) {
		defer r.startClients()()
		r.awaitProgress()
		inject(r)
		r.awaitProgress()
	}
}

// replaceAll kills all datanodes at once. They have no folder, so their successors are empty.
func (r *sharedRun) replaceAll() {
	r.awaitCheckpoints()
	r.kill(0, allNodes...)
}

// pauseOwner pauses a datanode with a deletion and an append on their way. They arrive, and the
// datanode continues, after its successor has stored a checkpoint and collected the log.
func (r *sharedRun) pauseOwner() {
	node, err := r.Leader(r.t.Context())
	must(r.t, err)
	for _, kind := range []requestKind{deletion, logPut} {
		r.await("the owner sends a "+string(kind), func() bool { return r.proxies[node].hold(kind) })
	}
	r.Nodes[node].Pause()
	r.awaitCheckpoints()
	codes := r.proxies[node].release()
	r.Nodes[node].Resume()
	r.t.Logf("the store answers the late requests with %v", codes)
	if !slices.Contains(codes[deletion], http.StatusOK) || slices.ContainsFunc(codes[logPut], func(code int) bool { return code != http.StatusPreconditionFailed }) {
		r.t.Error("the store must execute the deletions, and refuse the appends")
	}
	must(r.t, r.AwaitInSync(r.t.Context()))
}

// pauseBatchingOwner pauses a datanode with a segment on its way, which arrives after the failover.
func (r *sharedRun) pauseBatchingOwner() {
	node, err := r.Leader(r.t.Context())
	must(r.t, err)
	keys, err := r.KeysLedBy(r.t.Context(), node, "paused-")
	must(r.t, err)
	r.await("the owner sends a segment", func() bool { return r.proxies[node].hold(logPut) })
	r.Nodes[node].Pause()
	r.writeOnce(keys)
	codes := r.proxies[node].release()
	r.Nodes[node].Resume()
	if slices.Contains(codes[logPut], http.StatusOK) {
		r.t.Errorf("the store answers the late appends with %v", codes[logPut])
	}
	must(r.t, r.AwaitInSync(r.t.Context()))
}

// switchLogs turns batching on and off, by orderly restarts and by crashes.
func (r *sharedRun) switchLogs() {
	for _, flags := range [][]string{batching(), nil} {
		r.NodeFlags = flags
		r.restart(0)
		r.awaitProgress()
		r.kill(0, 1, 2)
		must(r.t, r.AwaitInSync(r.t.Context()))
		r.awaitProgress()
		if flags != nil && !slices.ContainsFunc(r.tableKeys(), isInNodeLog) {
			r.t.Error("the store has no node log")
		}
	}
}

func isInNodeLog(key string) bool { return strings.Contains(key, "/nodes/") }

// timeWrites writes all keys concurrently, until ctx is done and at least once. It reads a key
// before it overwrites it. It returns the time of the slowest request.
func (r *sharedRun) timeWrites(ctx context.Context, keys []string) time.Duration {
	slowest := make([]time.Duration, len(keys))
	var writers sync.WaitGroup
	for i, key := range keys {
		f := &frontend{id: hotClients + coldClients + i, db: r.Client, history: r.history}
		timed := func(request func() error) {
			began := time.Now()
			if err := request(); err != nil {
				r.t.Error(err)
			}
			slowest[i] = max(slowest[i], time.Since(began))
		}
		writers.Go(func() {
			loadgen.Sleep(ctx, drainWritePause*time.Duration(i)/time.Duration(len(keys)))
			for n := 0; ; n++ {
				timed(func() error {
					return f.write(r.t.Context(), key, keyhistory.Operation{Kind: keyhistory.Put, Value: fmt.Sprint(n)})
				})
				if !loadgen.Sleep(ctx, drainWritePause) {
					return
				}
				timed(func() error { _, err := f.read(r.t.Context(), key); return err })
			}
		})
	}
	writers.Wait()
	return slices.Max(slowest)
}

// writeOnce writes all keys at the same time.
func (r *sharedRun) writeOnce(keys []string) {
	done, cancel := context.WithCancel(r.t.Context())
	cancel()
	r.timeWrites(done, keys)
}

func (r *sharedRun) killOwner() {
	node, err := r.Leader(r.t.Context())
	must(r.t, err)
	keys, err := r.KeysLedBy(r.t.Context(), node, "killed-")
	must(r.t, err)
	began := time.Now()
	r.Nodes[node].Kill()
	r.writeOnce(keys)
	took := time.Since(began)
	r.t.Logf("all %d regions of the owner were written again %s after kill -9", len(keys), took.Round(time.Millisecond))
	if took > defaultLease+time.Second+*extraTime {
		r.t.Error("that is longer than a lease and a second")
	}
	must(r.t, r.StartNode(node))
}

func (r *sharedRun) drain() {
	// Placement is not exactly even, but some datanode has at least its share.
	node, keys := -1, []string(nil)
	for len(keys) < drainedRegions {
		var err error
		node++
		keys, err = r.KeysLedBy(r.t.Context(), node, "drained-")
		must(r.t, err)
		r.t.Logf("datanode %d has %d regions", node+1, len(keys))
	}
	first, err := r.KeysLedBy(r.t.Context(), node, "before-")
	must(r.t, err)
	filler := &frontend{db: r.Client, history: r.history}
	for _, key := range first {
		must(r.t, filler.write(r.t.Context(), key, keyhistory.Operation{Kind: keyhistory.Put, Value: string(loadgen.RandomValue(smallRegionBytes))}))
	}
	before := r.tableKeys()

	var took time.Duration
	writing, stop := context.WithCancel(r.t.Context())
	go func() {
		defer stop()
		time.Sleep(drainWritePause)
		began := time.Now()
		err = r.Drain(writing, node)
		took = time.Since(began)
		time.Sleep(drainWritePause)
	}()
	slowest := r.timeWrites(writing, keys)
	must(r.t, err)
	var between, fromClients int64
	for _, to := range r.Nodes {
		fromClients += r.Links.Bytes(kitcluster.Clients, to.Name)
		for _, from := range r.Nodes {
			between += r.Links.Bytes(from.Name, to.Name)
		}
	}
	r.t.Logf("%d regions were drained in %s; the slowest request took %s; the datanodes got %d bytes from each other, and %d from clients",
		len(keys), took.Round(time.Millisecond), slowest.Round(time.Millisecond), between, fromClients)
	if took >= maxDrainTime+*extraTime || slowest >= maxDrainWait+*extraTime {
		r.t.Errorf("want a drain under %s, and requests under %s", maxDrainTime+*extraTime, maxDrainWait+*extraTime)
	}
	if between >= smallRegionBytes || fromClients < drainedRegions*smallRegionBytes {
		r.t.Error("want all rows from clients, and only pings between datanodes")
	}
	if left, err := r.KeysLedBy(r.t.Context(), node, ""); err != nil || len(left) > 0 {
		r.t.Errorf("the datanode still has %d regions (%v)", len(left), err)
	}
	r.checkNothingDeleted(before)
}

// checkNothingDeleted allows only the deletions that follow a new checkpoint.
func (r *sharedRun) checkNothingDeleted(before []string) {
	after := r.tableKeys()
	old, latest := latestCheckpoints(before), latestCheckpoints(after)
	kept := 0
	for _, key := range before {
		if _, found := slices.BinarySearch(after, key); found {
			kept++
		} else if region := path.Dir(path.Dir(key)); latest[region] <= old[region] {
			r.t.Errorf("the drain has deleted %s", key)
		}
	}
	r.t.Logf("the store still has %d of the %d objects from before the drain", kept, len(before))
}

func (r *sharedRun) purge() {
	name := kitfrontend.KeyValueTable(kitcluster.Table, r.Regions, 1).GetTableName()
	_, err := r.Client.Metasrv().Router().Delete(r.t.Context(), &metasrvpb.DeleteRequest{TableName: name, Purge: true})
	must(r.t, err)
	must(r.t, r.Await(r.t.Context(), func(context.Context) error {
		objects, err := shared.ListAll(r.t.Context(), r.store, fmt.Sprint(r.Client.Metasrv().ClusterID(), "/"), "")
		must(r.t, err)
		var left []string
		for _, o := range objects {
			if !isInNodeLog(o.Key) || o.Size > emptyObjectBytes && path.Base(o.Key) != "retired" {
				left = append(left, o.Key)
			}
		}
		if len(left) != 1 || path.Base(left[0]) != "tombstone" {
			return fmt.Errorf("the purge has left %d objects: %v", len(left), left[:min(len(left), 10)])
		}
		return nil
	}))
}
