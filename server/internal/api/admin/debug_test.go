package admin

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

// If a part of a member hangs, the files about the other parts can still be made.
func TestDebugFileThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := make(chan struct{})
		content, err := writeWithTimeout(t.Context(), DefaultDebugTimeout, func(io.Writer) error { <-hangs; return nil })
		if content != nil || err == nil || !strings.Contains(err.Error(), "could not make it within 3s") {
			t.Errorf("it returns %q, %v", content, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := writeWithTimeout(ctx, DefaultDebugTimeout, func(io.Writer) error { <-hangs; return nil }); !errors.Is(err, context.Canceled) {
			t.Errorf("after the end of the call, it returns %v", err)
		}
		close(hangs)
	})
}
