package logstore

import (
	"log/slog"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// A pin keeps what its member needs. Time, its limit in bytes and a full disk end the pin.
func TestPinsGiveWay(t *testing.T) {
	const none = math.MaxUint64
	tests := map[string]struct {
		then func(p *Pins, written *uint64)
		want uint64
	}{
		"while it is fed":       {func(*Pins, *uint64) { time.Sleep(time.Hour) }, 99},
		"when it has the state": {func(p *Pins, _ *uint64) { p.EndTransfer("b", p.byMember["b"], true); time.Sleep(pinTimeout) }, 99},
		"as it catches up":      {func(p *Pins, _ *uint64) { p.EndTransfer("b", p.byMember["b"], true); p.AdvancePin("b", 132, 500) }, 131},
		"when it has caught up": {func(p *Pins, _ *uint64) { p.EndTransfer("b", p.byMember["b"], true); p.AdvancePin("b", 500, 500) }, none},
		"when it was not fed":   {func(p *Pins, _ *uint64) { p.EndTransfer("b", p.byMember["b"], false) }, none},
		"when it falls silent":  {func(p *Pins, _ *uint64) { p.EndTransfer("b", p.byMember["b"], true); time.Sleep(pinTimeout + 1) }, none},
		"at the bound":          {func(_ *Pins, written *uint64) { *written += 1000 }, 99},
		"beyond the bound":      {func(_ *Pins, written *uint64) { *written += 1001 }, none},
		"on a full disk":        {func(p *Pins, _ *uint64) { p.disk.MarkFull() }, none},
		"of two the lower":      {func(p *Pins, _ *uint64) { p.BeginTransfer("c", 70) }, 69},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				written := uint64(5000)
				p := NewPins(1000, func() uint64 { return written }, disk.NewSpace("a", t.TempDir(), 0, slog.New(slog.DiscardHandler)))
				p.BeginTransfer("b", 100)
				if tt.then(p, &written); p.MaxDroppableIndex() != tt.want {
					t.Errorf("up to %d may be dropped, want %d", p.MaxDroppableIndex(), tt.want)
				}
			})
		})
	}
}

// The transfer of a snapshot may end after another one to the same member has begun, in a later
// term. Its end must not release the pin of the later transfer.
func TestPinOutlastsAnEarlierTransfer(t *testing.T) {
	for _, has := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPins(1000, nil, disk.NewSpace("a", t.TempDir(), 0, slog.New(slog.DiscardHandler)))
			earlier := p.BeginTransfer("b", 100)
			now := p.BeginTransfer("b", 200)
			p.EndTransfer("b", earlier, has)
			time.Sleep(pinTimeout + 1)
			if before := p.MaxDroppableIndex(); before != 199 {
				t.Errorf("up to %d may be dropped while entry 200 is needed", before)
			}
			p.EndTransfer("b", now, false)
			if before := p.MaxDroppableIndex(); before != math.MaxUint64 {
				t.Errorf("up to %d may be dropped, want all", before)
			}
		})
	}
}
