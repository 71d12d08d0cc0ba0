package fsm

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// fixture is an fsm with its checkpoint, without raft.
type fixture struct {
	*FSM
	t     *testing.T
	path  string
	index uint64
}

func newFixture(t *testing.T) *fixture { return newFixtureIn(t, disktest.MemoryDir(t)) }

func newFixtureIn(t *testing.T, dir string) *fixture {
	t.Helper()
	path := filepath.Join(dir, "state.db")
	file, err := checkpoint.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	from, err := file.Load()
	if err != nil {
		t.Fatal(err)
	}
	fail := func(err error) { t.Errorf("failed: %v", err) }
	logs := raft.NewInmemStore()
	f := newFSM(from, []state.Applier{kv.NewApplier()}, logs, fail)
	// The flush interval is an hour, so that checkpoints are written only when the test asks for
	// them.
	newCheckpointer(f, file, CheckpointLimits{Flush: time.Hour, FlushBytes: 1 << 30}, fail)
	f.Checkpoints.Start()
	return &fixture{FSM: f, t: t, path: path}
}

func entryOf(commands ...*storagepb.Command) []byte {
	return state.Encode(&storagepb.Entry{Version: machine.EntryVersion, Commands: commands})
}

func (b *fixture) put(key, value string) {
	b.t.Helper()
	b.index++
	result := b.Apply(&raft.Log{Index: b.index, Term: 3, Type: raft.LogCommand, Data: entryOf(&storagepb.Command{
		Kind:    storagepb.CommandKind_COMMAND_KIND_PUT,
		Payload: state.Encode(&storagepb.Put{Key: []byte(key), Value: []byte(value)}),
	})}).(Result)
	if result.Err != nil {
		b.t.Fatal(result.Err)
	}
}

func contentOf(v state.View) map[string]string {
	all := map[string]string{}
	for key, value := range v.Ascend("", "") {
		all[key] = string(value)
	}
	return all
}

// pairsOf returns the pairs of a state, with the values that users see.
func pairsOf(v state.View) map[string]string {
	all := contentOf(v)
	for key := range all {
		if name, ok := strings.CutPrefix(key, "kv/"); ok {
			all[key] = get(v, name)
		}
	}
	return all
}

// putNext applies the next entry of a fixed history. stateAt returns the state at each of its
// indexes.
func (b *fixture) putNext() {
	b.t.Helper()
	i := b.index + 1
	b.put(fmt.Sprintf("k%d", i%50), fmt.Sprint(i))
}

func stateAt(index uint64) map[string]string {
	want := map[string]string{}
	for i := index - min(index, 50) + 1; i <= index; i++ {
		want[fmt.Sprintf("kv/k%d", i%50)] = fmt.Sprint(i)
	}
	return want
}

func get(v state.View, key string) string {
	pair, err := kv.Get(v, []byte(key))
	switch {
	case err != nil:
		return err.Error()
	case pair == nil:
		return "<absent>"
	}
	return string(pair.Value)
}

func key(i int) string { return fmt.Sprintf("k%05d", i) }

func testLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }
