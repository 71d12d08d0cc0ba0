package replicated

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// writeLegacyLog writes a log of release 04c172bf, which begins at the first entry.
func writeLegacyLog(n *localNode, dir string, entries []*datanodepb.Entry) {
	db, err := bolt.Open(filepath.Join(dir, legacyLogFile), 0o600, nil)
	n.must(err)
	defer db.Close()
	n.must(db.Update(func(tx *bolt.Tx) error {
		bucket, err := tx.CreateBucket([]byte("log"))
		for seq, e := range append([]*datanodepb.Entry{{}}, entries...) {
			data, _ := proto.Marshal(e)
			err = cmp.Or(err, bucket.Put(binary.BigEndian.AppendUint64(nil, uint64(seq)), data))
		}
		return err
	}))
}

// A crash leaves the old file, and a part of the new log. examples/kv has real folders of the
// release.
func TestMigrationSurvivesACrash(t *testing.T) {
	for copied := range 4 {
		n := newLocalNode(t, countersProgram(1<<20))
		r := n.replica(1)
		writeLegacyLog(n, r.info.Dir, increments(1, 3))
		n.follow(r, 0, 1, 0, increments(1, copied)...)
		n.restart()
		n.follow(n.replica(1), 3, 1, 0, increments(4, 4)...)
		n.restart()
		r = n.replica(1)
		n.follow(r, 4, 1, 4)
		n.wantCounts(r, counters{"k": 4})
	}
}

func TestDamagedLogOfTheReleaseIsAnError(t *testing.T) {
	page := os.Getpagesize()
	for name, change := range map[string]func([]byte) []byte{
		"empty":     emptied,
		"shortened": func(data []byte) []byte { return data[:4*page] },
		"zeroed":    func(data []byte) []byte { return append(data[:2*page], make([]byte, len(data))...) },
	} {
		n := newLocalNode(t, countersProgram(1<<20))
		dir := n.replica(1).info.Dir
		writeLegacyLog(n, dir, increments(1, 2000))
		changeFiles(t, dir, legacyLogFile, change)
		n.restart()
		if _, err := n.tryReplica(1); !strings.Contains(fmt.Sprint(err), legacyLogFile) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The release has stopped between the switch and FinishFill, and the source is gone.
func TestSplitOfTheReleaseIsFinished(t *testing.T) {
	n := newLocalNode(t, countersProgram(1<<20))
	r := n.replica(1)
	dir := r.legacySourceDir(0)
	n.must(errors.Join(os.MkdirAll(dir, 0o750), os.Link(r.path(snapshotFile), filepath.Join(dir, snapshotFile))))
	writeLegacyLog(n, r.info.Dir, nil)
	writeLegacyLog(n, dir, increments(1, 3))
	n.restart()
	r = n.replica(1)
	if ends, err := r.Filled(); !slices.Equal(ends, []datanode.Position{{Epoch: 1, Seq: 3}}) {
		t.Fatalf("filled up to %v, %v", ends, err)
	}
	n.must(r.FinishFill(t.Context(), make([]datanode.Replica, 1), hashKeys(t, 1)))
	n.restart()
	n.wantCounts(n.replica(1), counters{"k": 3})
}
