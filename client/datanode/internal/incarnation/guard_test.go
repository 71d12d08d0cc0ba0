package incarnation

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type stamp = metasrvpb.IncarnationStamp

// node is a Source.
type node struct{ own *stamp }

func (n *node) IncarnationStamp() *stamp { return n.own }

func restoredAt(ms uint64) *stamp {
	return &stamp{Incarnation: 100 + ms, Generation: 1, RestoredAtMs: ms, Sender: "node 3"}
}

func newGuard(source Source) *Guard { return NewGuard(source, slog.New(slog.DiscardHandler)) }

func storing(epoch uint64) func(metasrv.RegionID) uint64 {
	return func(metasrv.RegionID) uint64 { return epoch }
}

func TestCheck(t *testing.T) {
	const jumped = 5 + minEpochJump
	for name, c := range map[string]struct {
		source        Source
		stamp         *stamp
		epoch, stored uint64
		refused       bool
	}{
		"no restore":                           {&node{}, nil, jumped - 1, 5, false},
		"a restore that the node doesn't know": {&node{}, restoredAt(1), 5, 5, true},
		"the node's restore":                   {&node{restoredAt(1)}, restoredAt(1), jumped, 5, false},
		"a later restore":                      {&node{restoredAt(1)}, restoredAt(2), 5, 5, true},
		"an unknown order":                     {&node{&stamp{Incarnation: 1, Generation: 1}}, &stamp{Incarnation: 2, Generation: 1}, 5, 5, true},
		"an earlier restore":                   {&node{restoredAt(2)}, restoredAt(1), 5, 5, false},
		"an earlier restore with a jump":       {&node{restoredAt(2)}, restoredAt(1), jumped, 5, true},
		"an earlier rehearsal":                 {&node{restoredAt(2)}, &stamp{Incarnation: 1, RestoredAtMs: 1, Rehearsal: true}, 5, 5, true},
		"a jump without a stamp":               {&node{}, nil, jumped, 5, true},
		"a jump without a replica":             {&node{}, nil, jumped, 0, false},
		"a stamp without a source":             {nil, restoredAt(1), 5, 5, false},
		"a jump without a source":              {nil, restoredAt(1), jumped, 5, true},
	} {
		err := newGuard(c.source).Check(t.Context(), &datanodepb.Route{Stamp: c.stamp, LeaderEpoch: c.epoch}, c.stored)
		if errors.Is(err, metasrv.ErrNotReady) != c.refused {
			t.Errorf("%s: got %v, want a refusal: %v", name, err, c.refused)
		}
	}
}

// refuse has g refuse a request with a jump of its epoch.
func refuse(t *testing.T, g *Guard, s *stamp) {
	t.Helper()
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 50000}})
	if g.Check(ctx, &datanodepb.Route{Stamp: s, LeaderEpoch: 1 << 20}, 1) == nil {
		t.Fatal("the request was not refused")
	}
}

func wantSenders(t *testing.T, got []*stamp, want string) {
	t.Helper()
	var names []string
	for _, s := range got {
		names = append(names, s.GetSender())
	}
	if fmt.Sprint(names) != want {
		t.Errorf("the reported senders are %v, want %s", names, want)
	}
}

func TestSenderIsReportedUntilNodeKnowsItsRestore(t *testing.T) {
	n := &node{}
	g := newGuard(n)
	refuse(t, g, restoredAt(1))
	wantSenders(t, g.RefusedSenders(storing(1)), "[node 3]")
	n.own = restoredAt(1)
	wantSenders(t, g.RefusedSenders(storing(1)), "[]")
}

func TestSenderWithoutStampIsReportedUntilEpochIsStored(t *testing.T) {
	g := newGuard(&node{})
	refuse(t, g, nil)
	wantSenders(t, g.RefusedSenders(storing(1)), "[10.0.0.9]")
	wantSenders(t, g.RefusedSenders(storing(1<<20)), "[]")
}

func TestSilentSenderIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuard(&node{})
		refuse(t, g, restoredAt(1))
		time.Sleep(reportTime + time.Second)
		wantSenders(t, g.RefusedSenders(storing(1)), "[]")
	})
}

func TestSendersAreBounded(t *testing.T) {
	g := newGuard(&node{})
	for i := range 2 * maxSenders {
		refuse(t, g, restoredAt(1).WithSender(fmt.Sprint(i)))
	}
	if got := len(g.RefusedSenders(storing(1))); got != maxSenders {
		t.Errorf("%d senders are reported, want %d", got, maxSenders)
	}
}
