package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// copied has a leader with some writes, and a follower with the first few of them.
type copied struct {
	leader, follower *store.Replica
	folder           string
	store            *store.Store
}

func startCopied(t *testing.T, writes, followed int) *copied {
	t.Helper()
	c := &copied{folder: t.TempDir()}
	c.leader = create(t, open(t, t.TempDir()), definition(everyType()))
	c.store = open(t, c.folder)
	d := definition(everyType())
	d.Role, d.Route.ReplicaId = followerRole, 8
	c.follower = create(t, c.store, d)
	for i := range writes {
		write(t, c.leader, fmt.Sprint(i), rowsOf(t, everyType(), number(i)))
	}
	c.follow(t, followed)
	return c
}

// follow makes the follower store the first n writes.
func (c *copied) follow(t *testing.T, n int) {
	t.Helper()
	if n == 0 {
		return
	}
	if matched, _, err := c.follower.Replay(t.Context(), tail(t, c.leader, 1, n)); !matched || err != nil {
		t.Fatal(matched, err)
	}
}

// snapshot returns a copy of the leader.
func (c *copied) snapshot(t *testing.T) []byte {
	t.Helper()
	path, err := c.leader.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err := errors.Join(err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}
	return data
}

// install replaces the follower by a copy. The new replica becomes c.follower.
func (c *copied) install(ctx context.Context, t *testing.T, data []byte) error {
	t.Helper()
	in, err := c.store.ReceiveSnapshot(c.follower)
	if err != nil {
		t.Fatal(err)
	}
	_, err = in.Write(data)
	if err == nil {
		err = in.Check(t.Context())
	}
	if err == nil {
		_, err = in.Install(ctx, 2)
	}
	if e := in.Discard(); e != nil {
		t.Error(e)
	}
	current, e := c.store.Replica(region)
	if e != nil {
		t.Fatal(e)
	}
	c.follower = current
	return err
}

// expect checks that the follower has the given number of writes and serves them. Then the follower
// must accept the rest of the leader's log.
func (c *copied) expect(t *testing.T, writes int) {
	t.Helper()
	if got := c.follower.State().StoredSeq; got != uint64(writes) {
		t.Errorf("%d writes, want %d", got, writes)
	}
	if got := query(t, c.follower, &tsdbpb.QueryRequest{}); len(got) != writes {
		t.Errorf("%d rows, want %d", len(got), writes)
	}
	if left, _ := filepath.Glob(filepath.Join(c.folder, "*.db.*tmp*")); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	c.follow(t, 1<<30)
	if got := c.follower.State().StoredSeq; got != c.leader.State().StoredSeq {
		t.Errorf("%d writes after the rest, want %d", got, c.leader.State().StoredSeq)
	}
}

// TestCopyReplaces checks that a copy brings the missing writes and that the replica keeps its
// identity.
func TestCopyReplaces(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 5, 2)
	before := c.follower
	if err := c.install(t.Context(), t, c.snapshot(t)); err != nil {
		t.Fatal(err)
	}
	if c.follower == before || c.follower.ID() != 8 || c.follower.State().Role != followerRole {
		t.Errorf("replica %s with role %s", c.follower.ID(), c.follower.State().Role)
	}
	c.expect(t, 5)
}

// TestCopyCutShort checks that an incomplete copy is refused, wherever it ends. The old replica
// stays in service.
func TestCopyCutShort(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 5, 2)
	whole := c.snapshot(t)
	for _, n := range []int{0, 10, 4096, len(whole) / 2, len(whole) - 4096, len(whole) - 1} {
		if err := c.install(t.Context(), t, whole[:n]); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("a copy of %d of %d bytes: %v, want ErrDamaged", n, len(whole), err)
		}
	}
	c.expect(t, 2)
}

// TestCopyIsOutdated checks that a slow copy doesn't undo writes that the replica has received from
// the same leader since.
func TestCopyIsOutdated(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 3, 0)
	old := c.snapshot(t)
	for i := range 2 {
		write(t, c.leader, fmt.Sprint("later", i), rowsOf(t, everyType(), number(10+i)))
	}
	c.follow(t, 5)
	if err := c.install(t.Context(), t, old); !errors.Is(err, store.ErrOutdatedCopy) {
		t.Errorf("a copy that lacks writes which the replica has: %v, want ErrOutdatedCopy", err)
	}
	c.expect(t, 5)
}

// TestCopyWaitsInVain checks a copy that can't replace the replica because a reader uses it for too
// long. The old replica stays in service, and a later copy replaces it.
func TestCopyWaitsInVain(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 5, 2)
	reading, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	reader := c.follower
	go func() {
		ended <- reader.Use(func() {
			close(reading)
			<-goOn
		})
	}()
	<-reading
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.install(over, t, c.snapshot(t)); !errors.Is(err, context.Canceled) {
		t.Errorf("in use: %v, want canceled", err)
	}
	if got := query(t, c.follower, &tsdbpb.QueryRequest{}); len(got) != 2 {
		t.Errorf("%d rows, want 2", len(got))
	}
	close(goOn)
	<-ended
	if err := c.install(t.Context(), t, c.snapshot(t)); err != nil {
		t.Error(err)
	}
	c.expect(t, 5)
}

// TestForgottenWriteID checks that a write id is remembered for some minutes, even after many other
// writes. Later the leader forgets the id and stores the write again. A follower may get both
// writes in one message, while it still remembers the id. It must store both writes, too.
func TestForgottenWriteID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCopied(t, 0, 0)
		again := func() uint64 {
			return write(t, c.leader, "again", rowsOf(t, everyType(), number(0))).Seqs[0]
		}
		again()
		one := rowsOf(t, everyType(), number(1))
		many := make([]store.Write, 0, 1_200)
		for i := range cap(many) {
			many = append(many, store.Write{ID: fmt.Append(nil, i), Rows: one})
		}
		if _, err := c.leader.Append(t.Context(), 2, many, true, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Minute)
		write(t, c.leader, "another", one)
		if seq := again(); seq != 1 {
			t.Errorf("repeated after 4 minutes it was stored anew, at %d", seq)
		}
		time.Sleep(2 * time.Minute)
		write(t, c.leader, "yet another", one)
		if seq := again(); seq != 1_204 {
			t.Errorf("repeated after 6 minutes it was stored at %d, want 1204", seq)
		}
		c.follow(t, 1<<30)
		c.expect(t, 1_204)
	})
}

// TestCopyKeepsWhatItLacks checks a region leader that was elected on an older copy of its disk.
// Its copy replaces a replica with more committed writes. The replaced file must be kept.
func TestCopyKeepsWhatItLacks(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 5, 0)
	all := tail(t, c.leader, 1, 5)
	all.Committed = 5
	if matched, _, err := c.follower.Replay(t.Context(), all); !matched || err != nil {
		t.Fatal(matched, err)
	}
	older := create(t, open(t, t.TempDir()), definition(everyType()))
	for i := range 2 {
		write(t, older, fmt.Sprint(i), rowsOf(t, everyType(), number(i)))
	}
	lead(t, older, 3)
	write(t, older, "new", rowsOf(t, everyType(), number(9)))
	c.leader = older
	install := func() {
		t.Helper()
		in, err := c.store.ReceiveSnapshot(c.follower)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := in.Write(c.snapshot(t)); err != nil {
			t.Fatal(err)
		}
		if err := in.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		if c.follower, err = in.Install(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		if err := in.Discard(); err != nil {
			t.Fatal(err)
		}
	}
	install()
	install() // the second copy lacks nothing, so no file is kept
	kept, err := filepath.Glob(filepath.Join(c.folder, "*.superseded"))
	if err != nil || len(kept) != 1 {
		t.Fatalf("kept: %v, %v; want the former file", kept, err)
	}
	c.expect(t, 3)
}
