package budget

import (
	"runtime"
	"testing"
)

func TestLargeStatementIsRefusedFirst(t *testing.T) {
	b := New(32 << 20)
	large, small := b.Open(), b.Open()
	var held [][]byte
	for large.Reserve(step) == nil && len(held) < 64 {
		held = append(held, make([]byte, step))
		large.unsent.Add(step)
	}
	if len(held) < 16 || len(held) > 36 {
		t.Errorf("the large statement holds %d MiB", len(held))
	}
	if err := small.Reserve(step); err != nil {
		t.Errorf("the small statement: %v", err)
	}
	runtime.KeepAlive(held)
	if err := large.Reserve(step); err != nil {
		t.Errorf("garbage counts: %v", err)
	}
}

func TestReservationsAddUp(t *testing.T) {
	b := New(1 << 30)
	first, second := b.Open(), b.Open()
	if err := first.Reserve(800 << 20); err != nil {
		t.Fatal(err)
	}
	if second.Reserve(800<<20) == nil {
		t.Error("the memory is reserved twice")
	}
	first.Release()
	if err := second.Admit(800 << 20); err != nil {
		t.Errorf("after the release: %v", err)
	}
}
