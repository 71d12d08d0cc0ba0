package datanode

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// plainReplica has five entries of epoch 1 in a file, and is no RollbackReplica.
type plainReplica struct{ Replica }

func (plainReplica) LogEnd() Position { return Position{1, 5} }
func (plainReplica) Drop() error      { return nil }

func TestReplicaIsDroppedOnlyAfterItsFolderIsCopied(t *testing.T) {
	w, dir := &world{t: t}, t.TempDir()
	cfg := Config{ID: 1, Dir: dir, AgentConfig: AgentConfig{Units: &client.UnitCounter{}}}
	store, err := openFolderStore(cfg, nil, func(info ReplicaInfo) (plainReplica, error) {
		return plainReplica{}, WriteFile(filepath.Join(info.Dir, "rows"), []byte("five"))
	})
	w.want("open", err, nil)
	defer func() { w.want("close", store.close(), nil) }()
	w.want("create", store.Create(t.Context(), ReplicaState{Region: testRegion, ID: 1}), nil)
	m := NewManager(ManagerConfig{Store: store, Heartbeats: w, Leases: w})
	defer m.Close()
	drop := &metasrvpb.DropRegion{RegionId: testRegion, ReplicaId: 1, Forks: []*metasrvpb.Fork{{LeaderEpoch: 2, LogEpoch: 1, LogSequence: 3}}}

	w.want("block the folder", WriteFile(store.rollbackPath(), nil), nil)
	w.want("drop without a copy", m.drop(t.Context(), drop), syscall.ENOTDIR)
	w.want("unblock the folder", os.Remove(store.rollbackPath()), nil)
	w.want("drop", m.drop(t.Context(), drop), nil)
	rows, err := os.ReadFile(filepath.Join(dir, "rollback", "region-1024-0-1-after-1.3-to-1.5", "rows"))
	if string(rows) != "five" || len(store.Regions()) != 0 {
		t.Errorf("the copy has %q, %v, and the store has the regions %v", rows, err, store.Regions())
	}
}

func TestRollbackLogLeavesHalfOfTheFreeSpace(t *testing.T) {
	var file bytes.Buffer
	w := &limitedWriter{file: &file, disk: DiskUsage{Total: 1000, Free: 100}}
	if _, err := io.Copy(w, iotest.OneByteReader(bytes.NewReader(make([]byte, 51)))); err == nil || file.Len() != 50 {
		t.Errorf("%d bytes were written: %v", file.Len(), err)
	}
}
