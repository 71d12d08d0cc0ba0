package replicated

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/router/partition"
)

// faults has what the next calls of a node's state machines do first, by the name of the method.
type faults struct {
	mu   sync.Mutex
	next map[string]func() error
}

func (f *faults) set(method string, fault func() error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next = map[string]func() error{method: fault}
}

func (f *faults) failOnce(method string, err error) {
	f.set(method, func() error {
		f.set(method, nil)
		return err
	})
}

func (f *faults) before(method string) error {
	f.mu.Lock()
	fault := f.next[method]
	f.mu.Unlock()
	if fault == nil {
		return nil
	}
	return fault()
}

func (c counters) Scan(start, end string, yield func(string, []byte) bool) error {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		if key < start || end != "" && key >= end {
			continue
		}
		if !yield(key, fmt.Append(nil, c[key])) || !yieldFiller(key, c[key], yield) {
			break
		}
	}
	return nil
}

// faultyCounters is counters with faults. CopyKeys has those of Load.
type faultyCounters struct {
	counters
	*faults
}

func inMemoryWithFaults(c *cluster) func(context.Context, Config) error {
	return func(ctx context.Context, cfg Config) error {
		return Run(ctx, cfg, func(datanode.ReplicaInfo) faultyCounters {
			return faultyCounters{counters{}, &c.node(cfg.ID).faults}
		})
	}
}

// errDoNothing makes Apply succeed without an effect.
var errDoNothing = errors.New("do nothing")

func (f faultyCounters) Apply(key string, value []byte) ([]byte, error) {
	if err := f.before("Apply"); errors.Is(err, errDoNothing) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return f.counters.Apply(key, value)
}

func (f faultyCounters) Query(key string, query []byte) ([]byte, error) {
	if err := f.before("Query"); err != nil {
		return nil, err
	}
	return f.counters.Query(key, query)
}

func (f faultyCounters) Snapshot(w io.Writer) error {
	return cmp.Or(f.before("Snapshot"), f.counters.Snapshot(w))
}

func (f faultyCounters) CopyKeys(from StateMachine, keep func(string) bool) error {
	return cmp.Or(f.before("Load"), f.counters.CopyKeys(from.(faultyCounters).counters, keep))
}

// fileEngine has the counters of all machines in one file. It saves them for Sync and now and then,
// but not when it is closed.
type fileEngine struct {
	path string
	node *node

	mu       sync.Mutex
	batches  int
	Machines map[string]*fileMachine
}

type fileMachine struct {
	e        *fileEngine
	Position datanode.Position
	Counts   counters
}

func openFileEngine(dir string, n *node) (*fileEngine, error) {
	e := &fileEngine{path: filepath.Join(dir, "data"), node: n, Machines: map[string]*fileMachine{}}
	data, err := os.ReadFile(e.path)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	return e, cmp.Or(err, json.Unmarshal(data, e))
}

func (*fileEngine) KeysAreIndependent() {}

func (e *fileEngine) lock() func() {
	e.mu.Lock()
	return e.mu.Unlock
}

func (e *fileEngine) Open(info MachineInfo) (DiskMachine, error) {
	defer e.lock()()
	m := cmp.Or(e.Machines[info.Name], &fileMachine{Counts: counters{}})
	e.Machines[info.Name], m.e = m, e
	return m, nil
}

func (e *fileEngine) Drop(name string) error {
	defer e.lock()()
	delete(e.Machines, name)
	return nil
}

func (e *fileEngine) Sync() error {
	defer e.lock()()
	return cmp.Or(e.node.faults.before("Sync"), e.save())
}

func (e *fileEngine) save() error {
	if e.node.crashed.Load() {
		return net.ErrClosed
	}
	data, err := json.Marshal(e)
	return cmp.Or(err, os.WriteFile(e.path+".new", data, 0o600), os.Rename(e.path+".new", e.path))
}

func (m *fileMachine) faulty() faultyCounters              { return faultyCounters{m.Counts, &m.e.node.faults} }
func (m *fileMachine) Applied() (datanode.Position, error) { return m.Position, nil }
func (m *fileMachine) Query(r Read) ([]byte, error)        { return m.faulty().Query(r.Key, r.Query) }

func (m *fileMachine) Size() (bytes uint64) {
	defer m.e.lock()()
	for key := range m.Counts {
		bytes += uint64(len(key))
	}
	return bytes
}

func (m *fileMachine) Apply(b Batch) error {
	if err := m.e.node.faults.before("Batch"); err != nil {
		return err
	}
	defer m.e.lock()()
	for i, w := range b.Writes {
		b.Writes[i].Result, b.Writes[i].Refusal = m.faulty().Apply(w.Key, w.Value)
	}
	m.Position = b.Position
	if m.e.batches++; m.e.batches%7 == 0 {
		m.e.save()
	}
	return nil
}

func (m *fileMachine) Load(rows []Row) error {
	err := m.faulty().before("Load")
	defer m.e.lock()()
	for _, row := range rows {
		n, _ := strconv.Atoi(string(row.Value))
		m.Counts[row.Key] += n // so the remains of an earlier copy would show
	}
	return err
}

type countersSnapshot struct{ faultyCounters }

func (m *fileMachine) Snapshot() (Snapshot, error) {
	defer m.e.lock()()
	return countersSnapshot{faultyCounters{maps.Clone(m.Counts), &m.e.node.faults}}, nil
}

func (s countersSnapshot) Scan(start, end string, yield func(string, []byte) bool) error {
	return cmp.Or(s.before("Scan"), s.counters.Scan(start, end, yield))
}

func (countersSnapshot) Close() error { return nil }

// localNode has the storage of a datanode that never connects. Tests call its replicas directly.
type localNode struct {
	*service
	t    *testing.T
	dir  string
	must func(error)
}

func newLocalNode(t *testing.T, p program) *localNode {
	n := &localNode{service: &service{program: p}, t: t, dir: t.TempDir(), must: (&cluster{t: t}).must}
	n.start()
	t.Cleanup(n.close)
	return n
}

func countersProgram(snapshotBytes int64) program {
	return memoryProgram(snapshotBytes, func(datanode.ReplicaInfo) counters { return counters{} })
}

func fileEngineProgram() program {
	return engineProgram(func(dir string) (*fileEngine, error) { return openFileEngine(dir, &node{}) })
}

func (n *localNode) start() {
	n.service = &service{program: n.program, process: process{metrics: newMetrics(), logger: slog.New(slog.DiscardHandler), fail: func(error) {}, queries: &slowQueries{}}}
	var cfg Config
	cfg.ID, cfg.Dir, cfg.Addr, cfg.Logger = 1, n.dir, "127.0.0.1:1", n.logger
	cfg.Metasrv = client.Config{Endpoints: []string{cfg.Addr}, DialOptions: (&cluster{}).clientConfig(new(memnet.Net).Host("10.0.0.1")).DialOptions}
	n.must(n.open(cfg))
}

// close is like a crash for the engine.
func (n *localNode) close() {
	for _, r := range maps.Clone(n.storage.replicas) {
		n.must(r.Close())
	}
	n.must(n.node.Close())
}

func (n *localNode) restart() {
	n.close()
	n.start()
}

// tryReplica opens a replica, or creates it if it has no folder.
func (n *localNode) tryReplica(id metasrv.ReplicaID) (*replica, error) {
	info := datanode.ReplicaInfo{Region: metasrv.RegionID(id), ID: id}
	info.Dir = n.storage.folder.ReplicaDir(info.Region, id)
	info.New = os.Mkdir(info.Dir, 0o750) == nil
	return n.openReplica(info)
}

func (n *localNode) replica(id metasrv.ReplicaID) *replica {
	n.t.Helper()
	r, err := n.tryReplica(id)
	n.must(err)
	return r
}

// follow replaces the entries of r after previous, and waits for a snapshot that is due.
func (n *localNode) follow(r *replica, previous, epoch, committed uint64, entries ...*datanodepb.Entry) {
	at, _, err := r.log.Read(previous, 0, 0)
	n.must(err)
	_, err = r.append(&datanodepb.AppendRequest{
		Route: &datanode.Route{LeaderEpoch: epoch}, PreviousEpoch: at.Epoch, PreviousSequence: at.Seq,
		Entries: entries, Complete: true, CommittedSequence: committed,
	})
	n.must(errors.Join(err, r.withTurn(func() error { return nil })))
}

func (n *localNode) wantCounts(r *replica, want counters) {
	n.t.Helper()
	got := counters{}
	n.must(r.backend.scan("", "", func(key string, value []byte) bool {
		got[key], _ = strconv.Atoi(string(value))
		return true
	}))
	if !maps.Equal(got, want) {
		n.t.Errorf("got %v, want %v", got, want)
	}
}

// increments returns writes of epoch 1 to the key "k", with the ids from first to last.
func increments(first, last int) (entries []*datanodepb.Entry) {
	for id := first; id <= last; id++ {
		entries = append(entries, &datanodepb.Entry{Epoch: 1, Key: []byte("k"), WriteId: fmt.Append(nil, "id-", id)})
	}
	return entries
}

func hashKeys(t *testing.T, modulus uint32) *partition.Keys {
	keys, err := partition.NewKeys(&metasrvpb.RegionKeys{Columns: []string{"key"}, Modulus: modulus}, frontend.KeyValueTable("t", 1, 1).Schema)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}
