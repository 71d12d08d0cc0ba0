package registry

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// Rule 21: each storage of a node has its own generation, and gets the same one when it comes back.
// A process that names no storage counts as having the previous one.
func TestStorageGeneration(t *testing.T) {
	n := memory.New(NewApplier())
	for i, step := range []struct {
		storage    string
		legacy     bool
		generation uint64
	}{
		{storage: "", generation: 0},
		{storage: "a", generation: 0},
		{storage: "a", generation: 0},
		{storage: "b", generation: 1},
		{storage: "a", generation: 0},
		{storage: "", generation: 0},
		{storage: "b", generation: 1},
		{legacy: true, generation: 1},
		{legacy: true, generation: 1},
		{storage: "", generation: 1},
		{storage: "a", generation: 0},
		{storage: "c", generation: 2},
		{storage: "b", generation: 1},
		{storage: "d", generation: 3},
		{storage: "a", generation: 0},
	} {
		cmd := &storagepb.RegisterNode{Peer: peer(7), Legacy: step.legacy}
		if !step.legacy {
			cmd.Info = info(uint64(i + 1))
			cmd.Info.StorageUuid = step.storage
		}
		record, err := registerCommand(t, n, cmd)
		if err != nil || record.StorageGeneration != step.generation {
			t.Fatalf("step %d, storage %q: generation %d, %v, want %d", i, step.storage, record.GetStorageGeneration(), err, step.generation)
		}
		if r, _ := Registration(n.View(), 7); r.StorageGeneration != step.generation || uint64(r.Incarnation) != record.Incarnation {
			t.Fatalf("step %d: read %+v of %v", i, r, record)
		}
	}
	// The same process may also have other storage.
	cmd := &storagepb.RegisterNode{Peer: peer(7), Info: info(11), Incarnation: incarnationOf(n, 7)}
	cmd.Info.StorageUuid = "e"
	if record, err := registerCommand(t, n, cmd); err != nil || record.StorageGeneration != 4 {
		t.Errorf("the same process: %v, %v", record, err)
	}
}

// Members of version 2 don't know earlier storages. While such a member may exist, each change of
// storage leads to a new generation. From version 3 on, a node can come back with the storage of
// its last registration.
func TestStorageGenerationWhenTheVersionRises(t *testing.T) {
	node := func(storage string) *storagepb.RegisterNode {
		cmd := &storagepb.RegisterNode{Peer: peer(7), Info: info(0)}
		cmd.Info.StorageUuid = storage
		return cmd
	}
	var record *storagepb.NodeRecord
	for i, step := range []struct {
		version    uint32
		storage    string
		generation uint64
		earlier    int
	}{
		{2, "a", 0, 0}, {2, "b", 1, 0}, {2, "a", 2, 0}, {2, "", 2, 0},
		{3, "a", 2, 0}, {3, "b", 3, 1}, {3, "a", 2, 1}, {3, "", 2, 1}, {3, "b", 3, 1},
	} {
		next, _, err := NextNodeRecord(record, node(step.storage), step.version)
		if err != nil || next.StorageGeneration != step.generation || len(next.EarlierStorages) != step.earlier {
			t.Fatalf("step %d, version %d, storage %q: %v, %v", i, step.version, step.storage, next, err)
		}
		record = next
	}
}

// For every sequence of storages, no two have the same generation, and each of the last 16 is
// known.
func TestEarlierStorages(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		record := &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{StorageUuid: "0"}}
		storages := map[uint64]string{0: "0"} // by generation
		recent := []string{"0"}               // the latest is last
		names := rapid.SampledFrom([]string{"0", "1", "2", "3", "4", strings.Repeat("long", 100), ""})
		for range rapid.IntRange(1, 60).Draw(t, "registrations") {
			name := names.Draw(t, "name")
			if name == "" {
				name = fmt.Sprint("new", len(storages))
			}
			next := &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{StorageUuid: name}}
			updateStorageGeneration(next, record, storageHistoryMinVersion)
			if prev, used := storages[next.StorageGeneration]; used && prev != name {
				t.Fatalf("storages %q and %q have generation %d", prev, name, next.StorageGeneration)
			}
			known := len(name) <= maxStorageUUIDBytes && slices.Contains(recent[max(0, len(recent)-maxEarlierStorages-1):], name)
			if known && storages[next.StorageGeneration] != name {
				t.Fatalf("storage %q is not known again: %v", name, next)
			}
			storages[next.StorageGeneration] = name
			if len(name) <= maxStorageUUIDBytes {
				recent = slices.DeleteFunc(recent, func(s string) bool { return s == name })
			}
			recent = append(recent, name)
			if len(next.EarlierStorages) > maxEarlierStorages || proto.Size(next) > 10_000 {
				t.Fatalf("the record grows too large: %v", next)
			}
			record = next
		}
	})
}

func incarnationOf(n *memory.Node, id metasrv.NodeID) uint64 {
	r, _ := Registration(n.View(), id)
	return uint64(r.Incarnation)
}

// While members of an older build may exist, nothing is recorded that they would not understand or
// would apply differently.
func TestOlderMembersUnderstandRegistrations(t *testing.T) {
	n := memory.NewAt(1, NewApplier())
	for i, storage := range []string{"a", "b", ""} {
		cmd := &storagepb.RegisterNode{Peer: peer(7), Info: info(uint64(i + 1))}
		cmd.Info.StorageUuid = storage
		if record, err := registerCommand(t, n, cmd); err != nil || record.StorageGeneration != 0 || record.LastStorageUuid != "" {
			t.Errorf("at version 1 %v is recorded, %v", record, err)
		}
	}
	keeps := &storagepb.RegisterNode{Peer: peer(8), Info: &metasrvpb.NodeInfo{KeepsLeases: true}}
	if _, err := registerCommand(t, n, keeps); !errors.Is(err, metasrv.ErrClusterVersion) {
		t.Errorf("a registration that older members don't understand: %v", err)
	}
}
