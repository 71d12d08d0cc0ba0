package timing

import (
	"context"
	"errors"
	"testing"
)

// A goroutine whose context ends stops waiting, and takes no slot from others.
func TestSlotIsNotWaitedForForever(t *testing.T) {
	slots := NewSlots(1)
	if err := slots.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("gone")
	cancel(gone)
	if err := slots.Acquire(ctx); !errors.Is(err, gone) {
		t.Errorf("got %v", err)
	}
	slots.Release()
	if err := slots.Acquire(t.Context()); err != nil {
		t.Error(err)
	}
}
