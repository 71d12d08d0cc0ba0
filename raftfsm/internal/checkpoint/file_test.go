package checkpoint

import (
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// writeCheckpoint returns the path of a closed checkpoint with 20 keys, at index 20.
func writeCheckpoint(t *testing.T) string {
	t.Helper()
	view := machine.NewView(machine.Position{Index: 20, Term: 3, Revision: 20}, func(yield func(string, []byte) bool) {
		for i := 0; i < 20 && yield(fmt.Sprintf("kv/k%02d", i), []byte("v")); i++ {
		}
	})
	path := Path(t.TempDir())
	if err := Create(path, &State{View: view}, CallWithoutTimeout); err != nil {
		t.Fatal(err)
	}
	return path
}

// Rule 13: if the content of a checkpoint doesn't match its meta record, the checkpoint is refused,
// and the error says what to do.
func TestDamagedCheckpointIsRefused(t *testing.T) {
	for name, change := range map[string]func(b *bbolt.Bucket, meta *storagepb.ImageMeta) error{
		"a value":        func(b *bbolt.Bucket, _ *storagepb.ImageMeta) error { return b.Put([]byte("kv/k07"), []byte("8")) },
		"a missing key":  func(b *bbolt.Bucket, _ *storagepb.ImageMeta) error { return b.Delete([]byte("kv/k07")) },
		"a key too many": func(b *bbolt.Bucket, _ *storagepb.ImageMeta) error { return b.Put([]byte("kv/k99"), nil) },
		"the index":      func(_ *bbolt.Bucket, m *storagepb.ImageMeta) error { m.Index--; return nil },
		"the revision":   func(_ *bbolt.Bucket, m *storagepb.ImageMeta) error { m.Revision++; return nil },
		"the hash":       func(_ *bbolt.Bucket, m *storagepb.ImageMeta) error { m.StateHash = 0; return nil },
	} {
		t.Run(name, func(t *testing.T) {
			file, err := Open(writeCheckpoint(t))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = file.Close() }()
			if _, err := file.Load(); err != nil {
				t.Fatalf("the checkpoint was refused before it was damaged: %v", err)
			}
			editCheckpoint(t, file, change)
			_, err = file.Load()
			if err == nil || !strings.Contains(err.Error(), "damaged") || !strings.Contains(err.Error(), "new id") {
				t.Errorf("loaded with %v; want a refusal that says what to do", err)
			}
		})
	}
}

// A checkpoint of a version without hashes can still be read.
func TestCheckpointWithoutHashIsAccepted(t *testing.T) {
	file, err := Open(writeCheckpoint(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	editCheckpoint(t, file, func(_ *bbolt.Bucket, m *storagepb.ImageMeta) error {
		m.Version, m.StateHash = 1, 0
		return nil
	})
	if a, err := file.Load(); err != nil || a.Index() != 20 {
		t.Errorf("loaded index %d, %v", a.Index(), err)
	}
}

func editCheckpoint(t *testing.T, file *File, change func(*bbolt.Bucket, *storagepb.ImageMeta) error) {
	t.Helper()
	err := file.db.Update(func(tx *bbolt.Tx) error {
		meta, err := readMeta(tx)
		if err != nil {
			return err
		}
		if err := change(tx.Bucket(stateBucket), meta); err != nil {
			return err
		}
		return putMeta(tx, meta)
	})
	if err != nil {
		t.Fatal(err)
	}
}
