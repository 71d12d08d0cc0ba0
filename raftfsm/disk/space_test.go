package disk

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
)

// After a refused write, a disk must count as full until there is free space again, even if no
// floor is set.
func TestFullDiskWithoutAFloorStaysFull(t *testing.T) {
	free := uint64(0)
	d := NewSpace("a", t.TempDir(), 0, slog.New(slog.DiscardHandler))
	d.Free = func(string) (uint64, error) { return free, nil }
	d.Measure(time.Now())
	if d.IsExhausted() {
		t.Error("without a floor it is full before a write was refused")
	}
	d.MarkFull()
	d.Measure(time.Now().Add(time.Minute))
	if !d.IsExhausted() || !errors.Is(d.CheckWritable(), metasrv.ErrDiskFull) {
		t.Error("it has space again without any free")
	}
	free = minFreeBytesToResumeWrites
	d.Measure(time.Now().Add(time.Minute))
	if d.IsExhausted() || d.CheckWritable() != nil {
		t.Error("it is full although there is free space")
	}
}

func TestFloorCanChange(t *testing.T) {
	d := NewSpace("a", t.TempDir(), 100, slog.New(slog.DiscardHandler))
	d.Free = func(string) (uint64, error) { return 150, nil }
	for _, c := range []struct {
		floor uint64
		want  Level
	}{{100, LevelOK}, {200, LevelLow}, {10_000, LevelExhausted}, {0, LevelOK}} {
		d.SetMinFreeBytes(c.floor)
		d.Measure(time.Now())
		if got := d.Level(); got != c.want {
			t.Errorf("with a floor of %d, the level is %d, want %d", c.floor, got, c.want)
		}
	}
}
