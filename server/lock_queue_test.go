package server

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/locks"
	"github.com/metasrv/metasrv/server/internal/member"
)

const inLine = 100

// countReads counts how often the claims on a name are read from now on.
func (m *testMemberServer) countReads(key string) *atomic.Int64 {
	var reads atomic.Int64
	count := func(read string) {
		if read == key {
			reads.Add(1)
		}
	}
	m.node.onGet.Store(&count)
	return &reads
}

// Many callers wait for a lock. When the lock is released, only the next caller must wake.
func TestUnlockWakesTheNextInLine(t *testing.T) {
	m := startLeader(t)
	ctx, name := timeout(t), []byte("x")
	first := m.openHolder(t, "")
	if _, err := m.locks().Lock(ctx, &metasrvpb.LockRequest{Name: name, Holder: first}); err != nil {
		t.Fatal(err)
	}
	var line sync.WaitGroup
	for range inLine {
		holder := m.openHolder(t, "")
		line.Go(func() {
			r, err := m.locks().Lock(ctx, &metasrvpb.LockRequest{Name: name, Holder: holder})
			if err == nil {
				_, err = m.locks().Unlock(ctx, &metasrvpb.UnlockRequest{Key: r.GetKey()})
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	eventually(t, "all are in line", func() bool { return len(m.claims(t, "x")) == inLine+1 })
	reads := m.countReads(lock.Key(storagepb.ClaimKind_CLAIM_KIND_LOCK, name))
	if _, err := m.locks().Unlock(ctx, &metasrvpb.UnlockRequest{Name: name, Holder: first}); err != nil {
		t.Fatal(err)
	}
	line.Wait()
	// A caller may read the line twice, if its claim is in line before its request first reads the
	// line.
	if n := reads.Load(); n > 2*inLine {
		t.Errorf("the line was read %d times in %d turns", n, inLine)
	}
}

// Streams that observe an election must wake only when another candidate is elected.
func TestCandidatesWakeNoObservers(t *testing.T) {
	m := startLeader(t)
	ctx, end := context.WithCancel(timeout(t))
	name := []byte("x")
	first := m.openHolder(t, "")
	if _, err := m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: name, Holder: first, Value: []byte("1")}); err != nil {
		t.Fatal(err)
	}
	var observers []metasrvpb.Election_ObserveClient
	hear := func(value string) {
		t.Helper()
		for _, o := range observers {
			if r, err := o.Recv(); err != nil || string(r.GetElected().GetValue()) != value {
				t.Fatalf("an observer heard %v, %v; want %q", r, err, value)
			}
		}
	}
	for range inLine {
		o, err := m.election().Observe(ctx, &metasrvpb.LeaderRequest{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		observers = append(observers, o)
	}
	hear("1")

	var candidates sync.WaitGroup
	reads := m.countReads(lock.Key(storagepb.ClaimKind_CLAIM_KIND_ELECTION, name))
	for range inLine {
		holder := m.openHolder(t, "")
		candidates.Go(func() {
			_, _ = m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: name, Holder: holder, Value: []byte("2")})
		})
	}
	claims := func() int {
		claims, err := lock.Claims(m.node.Node.View(), storagepb.ClaimKind_CLAIM_KIND_ELECTION, name)
		if err != nil {
			t.Fatal(err)
		}
		return len(claims)
	}
	eventually(t, "all are candidates", func() bool { return claims() == inLine+1 })
	if _, err := m.election().Resign(ctx, &metasrvpb.ResignRequest{Name: name, Holder: first}); err != nil {
		t.Fatal(err)
	}
	hear("2")
	// Each candidate reads the claims twice when it arrives. Each observer reads them once when
	// another candidate is elected.
	if n := reads.Load(); n > 4*inLine {
		t.Errorf("the candidates were read %d times, with %d candidates and %d observers", n, inLine, inLine)
	}
	end()
	candidates.Wait()
}

// Each change of an election writes the record with all claims. So the size of the record must be
// limited.
func TestCandidatesOfOneElectionAreBounded(t *testing.T) {
	m := startLeader(t)
	value := make([]byte, lock.MaxValueBytes)
	campaign := func(ctx context.Context, holder uint64) error {
		_, err := m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: []byte("x"), Holder: holder, Value: value})
		return err
	}
	ctx, end := context.WithCancel(timeout(t))
	var candidates sync.WaitGroup
	size := func() int {
		claims, _ := m.node.Node.View().Get(lock.Key(storagepb.ClaimKind_CLAIM_KIND_ELECTION, []byte("x")))
		return len(claims)
	}
	for size()+len(value) <= lock.MaxNameClaimsBytes {
		holder, before := m.openHolder(t, ""), size()
		candidates.Go(func() { _ = campaign(ctx, holder) })
		eventually(t, "the candidate is in line", func() bool { return size() > before })
	}
	if err := campaign(ctx, m.openHolder(t, "")); refusalOf(err).Reason != "TOO_MANY_CLAIMS" {
		t.Errorf("with %d bytes of claims one more is served with %v", size(), err)
	}
	end()
	candidates.Wait()
}

// All candidates of an election die together, and come back. The new claims must wait until the old
// claims have expired, and must not be refused.
func TestClaimsOfDeadCandidatesAreWaitedFor(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		campaign := func(ctx context.Context, holder uint64) error {
			_, err := m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: []byte("x"), Holder: holder, Value: make([]byte, lock.MaxValueBytes)})
			return err
		}
		line := func() int { return len(m.candidates(t, "x")) }
		ctx, die := context.WithCancel(t.Context())
		var dead sync.WaitGroup
		for n := 0; (n+1)*lock.MaxValueBytes < lock.MaxNameClaimsBytes; n++ {
			holder := m.openHolder(t, "")
			dead.Go(func() { _ = campaign(ctx, holder) })
			eventually(t, "the candidate is in line", func() bool { return line() > n })
		}
		die()
		dead.Wait()
		m.node.Advance(time.Second)
		next, err := m.locks().OpenHolder(timeout(t), &metasrvpb.OpenHolderRequest{TtlMs: uint64(lock.MaxTTL.Milliseconds())})
		if err != nil {
			t.Fatal(err)
		}
		response := make(chan error, 1)
		go func() { response <- campaign(t.Context(), next.GetHolder()) }()
		select {
		case err := <-response:
			t.Fatalf("while the claims are there: %v", err)
		case <-time.After(3 * locks.Period):
		}
		m.node.Advance(time.Hour)
		if err := <-response; err != nil {
			t.Errorf("after the others have expired: %v", err)
		}
	})
}

// candidates returns the claims in an election.
func (m *testMemberServer) candidates(t *testing.T, name string) []*storagepb.ClaimRecord {
	t.Helper()
	claims, err := lock.Claims(m.node.Node.View(), storagepb.ClaimKind_CLAIM_KIND_ELECTION, []byte(name))
	if err != nil {
		t.Fatal(err)
	}
	return claims
}

// A member that is cut off from the other members must end the streams that observe an election.
// Another member knows the elected candidate.
func TestObserversLeaveAMemberThatIsCutOff(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		o, err := m.election().Observe(t.Context(), &metasrvpb.LeaderRequest{Name: []byte("x")})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := o.Recv(); err != nil {
			t.Fatal(err)
		}
		m.node.setAge(2 * member.MaxWatchStaleness)
		m.node.follow(nil)
		if r, err := o.Recv(); refusalOf(err).Reason != "NOT_READY" {
			t.Errorf("the observer is told %v, %v", r, err)
		}
	})
}
