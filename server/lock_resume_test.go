package server

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/lock"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// repeatedLock sends one request for a lock again and again, as the client library does.
type repeatedLock struct {
	*testMemberServer
	t        *testing.T
	session  uint64
	response chan error
}

// startLocks starts a metasrv leader with a lock x that is held. A claim without a holder keeps its
// place for ResumeTimeout. The key is that of the lock.
func startLocks(t *testing.T, resumeTime time.Duration) (l *repeatedLock, key []byte) {
	t.Helper()
	_, on := withAuth(t)
	m := startMember(t, on)
	m.services.lock.ResumeTimeout = resumeTime
	m.lead(t)
	m.createToken(t, "old", auth.Frontend, 0)
	m.createToken(t, "new", auth.Frontend, 0)
	admin := with(t, testBootstrap)
	opened, err := metasrvpb.NewClusterClient(m.conn).OpenSession(admin, &metasrvpb.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	held, err := m.locks().Lock(admin, &metasrvpb.LockRequest{Name: []byte("x"), ExpireSecs: 3600})
	if err != nil {
		t.Fatal(err)
	}
	return &repeatedLock{m, t, opened.GetSession(), make(chan error, 1)}, held.GetKey()
}

func (l *repeatedLock) ask(ctx context.Context) {
	_, err := l.locks().Lock(ctx, &metasrvpb.LockRequest{Name: []byte("x"), ExpireSecs: 3600, Header: &metasrvpb.RequestHeader{
		RequestId: &metasrvpb.RequestId{Session: l.session, Sequence: 1},
	}})
	l.response <- err
}

// line returns the holders that have or want the lock.
func (l *repeatedLock) line() (holders []uint64) {
	l.t.Helper()
	r, err := l.locks().ListLocks(with(l.t, testBootstrap), &metasrvpb.ListLocksRequest{Prefix: []byte("x")})
	if err != nil {
		l.t.Fatal(err)
	}
	for _, n := range r.GetNames() {
		for _, c := range n.GetClaims() {
			holders = append(holders, c.GetHolder())
		}
	}
	return holders
}

func (l *repeatedLock) renewedAt(holder uint64) uint64 {
	l.t.Helper()
	record, err := lock.Holder(l.node.View(), holder)
	if err != nil {
		l.t.Fatal(err)
	}
	return record.GetRenewedAtMs()
}

// loseOne sends the request, and ends it once the claim is in line. It returns the holder.
func (l *repeatedLock) loseOne() uint64 {
	l.t.Helper()
	lost, lose := context.WithCancel(with(l.t, "old"))
	go l.ask(lost)
	eventually(l.t, "the second is in line", func() bool { return len(l.line()) == 2 })
	lose()
	<-l.response
	return l.line()[1]
}

// A caller without a holder repeats its request after a lost response or with a new token. Its
// claim keeps its place for that long.
func TestRepeatedLockKeepsItsPlace(t *testing.T) {
	l, key := startLocks(t, time.Hour)
	holder := l.loseOne()
	go l.ask(with(t, "old"))
	admin := with(t, testBootstrap)
	if _, err := metasrvpb.NewAuthClient(l.conn).RevokeToken(admin, &metasrvpb.RevokeTokenRequest{Name: "old"}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.locks().Unlock(admin, &metasrvpb.UnlockRequest{Key: key}); err != nil {
		t.Fatal(err)
	}
	if err := <-l.response; refusalOf(err).Reason != "UNAUTHENTICATED" {
		t.Fatalf("a caller with a revoked token: %v", err)
	}
	l.ask(with(t, "new"))
	if err := <-l.response; err != nil || !slices.Equal(l.line(), []uint64{holder}) {
		t.Fatalf("the request that was repeated with a new token: %v; %v have the lock, want %d", err, l.line(), holder)
	}
}

// Between two requests of the caller, its claim becomes the first. The caller must still get the
// lock for its full time.
func TestRepeatedLockLastsItsFullTime(t *testing.T) {
	l, key := startLocks(t, time.Hour)
	holder := l.loseOne()
	if _, err := l.locks().Unlock(with(t, testBootstrap), &metasrvpb.UnlockRequest{Key: key}); err != nil {
		t.Fatal(err)
	}
	l.node.Advance(time.Minute)
	l.ask(with(t, "new"))
	if err := <-l.response; err != nil || l.renewedAt(holder) != uint64(l.node.Now()) {
		t.Errorf("%v; the time of the lock began %d ms before its caller got it", err, uint64(l.node.Now())-l.renewedAt(holder))
	}
}

func TestClaimOfACallerThatHasGivenUpIsWithdrawn(t *testing.T) {
	l, _ := startLocks(t, 0)
	lost, lose := context.WithCancel(with(t, "old"))
	go l.ask(lost)
	eventually(t, "the second is in line", func() bool { return len(l.line()) == 2 })
	lose()
	<-l.response
	eventually(t, "the one who gave up is not in line", func() bool { return len(l.line()) == 1 })
}
