package replicated

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// savedCount returns the counter in the only rollback folder of n, given the writes before it.
func (c *cluster) savedCount(n *node, before int) int {
	dirs, err := filepath.Glob(filepath.Join(n.dir, "rollback", "*"))
	if len(dirs) != 1 {
		c.t.Fatalf("node %d has the rollback folders %v, %v", n.id, dirs, err)
	}
	saved := counters{"k": before}
	err = readSnapshot(filepath.Join(dirs[0], snapshotFile), func(_ *datanodepb.SnapshotHeader, data *bufio.Reader) error { return saved.Restore(data) })
	if !errors.Is(err, fs.ErrNotExist) {
		c.must(err)
	}
	lines, err := os.ReadFile(filepath.Join(dirs[0], "writes.jsonl"))
	c.must(err)
	for line := range bytes.Lines(lines) {
		var w savedRow
		c.must(json.Unmarshal(line, &w))
		if saved[string(w.Key)]++; w.Row != nil {
			saved[string(w.Key)], _ = strconv.Atoi(string(w.Row))
		}
	}
	return saved["k"]
}

// The image is from an outage of metasrv, so nobody can recognize it. The large writes outlast the
// log, and are saved in a snapshot.
func TestWritesAfterAnUnseenImageAreSaved(t *testing.T) {
	for survivor, size := range []int{0, 0, 0, 1 << 20} {
		t.Run(fmt.Sprintf("node %d, %d bytes", survivor%3+1, size), func(t *testing.T) {
			simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
				n, image := c.nodes[survivor%3], t.TempDir()
				others := slices.DeleteFunc(slices.Clone(c.nodes), func(o *node) bool { return o == n })
				c.count(3, nil)
				c.net.Cut(memberHost)
				c.must(os.CopyFS(image, os.DirFS(n.dir)))
				c.count(5, make([]byte, size))
				for _, n := range c.nodes {
					c.kill(n)
				}
				c.net.Heal(memberHost)
				n.dir = image
				c.start(n)
				c.count(7, nil)
				c.start(others[0])
				c.start(others[1])
				c.awaitInSync()
				n.stop()
				if got := c.count(1, nil); got != "11" {
					t.Errorf("the next leader counts %s, want 11", got)
				}
				for _, o := range others {
					c.wantRollbackNotice(true)
					if got := c.savedCount(o, 3); got != 8 {
						t.Errorf("node %d has saved the count %d, want 8", o.id, got)
					}
					c.must(os.RemoveAll(filepath.Join(o.dir, "rollback")))
				}
				c.wantRollbackNotice(false)
			})
		})
	}
}

func (c *cluster) wantRollbackNotice(want bool) {
	time.Sleep(5 * time.Second)
	status, err := c.Metasrv().Cluster().Status(c.t.Context(), &metasrvpb.StatusRequest{})
	if c.must(err); strings.Contains(fmt.Sprint(status.Notices), "rollback folder") != want {
		c.t.Errorf("the notices are %q", status.Notices)
	}
}

// Without an entry of the new epoch, no fork would make the followers save the write.
func TestRetryOfAnInheritedWriteGetsAnEntryOfTheNewEpoch(t *testing.T) {
	var lastAck atomic.Pointer[datanodepb.Ack]
	noteAck := func(_ *datanodepb.AppendRequest, handle func() *datanodepb.AppendResponse) {
		lastAck.Store(handle().GetAck())
	}
	simulateWith(t, withAppendHook(inMemory, noteAck), 1, func(t *testing.T, c *cluster) {
		c.awaitInSync()
		_, followers := c.rolesOfFirstRegion()
		var first *datanodepb.WriteRequest
		db := c.interceptWrites(func(request *datanodepb.WriteRequest, send func() error) error {
			if first == nil {
				first = proto.CloneOf(request)
			}
			request.WriteId, request.BeganMs = first.GetWriteId(), first.GetBeganMs()
			return send()
		})
		defer db.Close()
		wantLogEnd := func(entries uint64) {
			t.Helper()
			if result, err := db.Write(t.Context(), "t", "k", nil); string(result) != "1" {
				t.Fatalf("the write has returned %q (%v), want 1", result, err)
			}
			if ack := lastAck.Load(); ack.GetLogEpoch() != c.leaderEpoch() || ack.GetLogSequence() != entries {
				t.Errorf("a follower has responded %v, want entry %d of epoch %d", ack, entries, c.leaderEpoch())
			}
		}
		wantLogEnd(1)
		c.moveLeaderTo(followers[0])
		wantLogEnd(2)
		wantLogEnd(2)
		c.wantOnEachNode("1")
	})
}
