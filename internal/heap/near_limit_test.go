package heap

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestMemoryIsShortNearItsLimit(t *testing.T) {
	if NearLimit() {
		t.Error("memory is short without a limit")
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(400 << 20))
	block := make([]byte, 310<<20)
	runtime.GC()
	if !NearLimit() {
		t.Error("memory is not short with 310 of 400 MB in use")
	}
	runtime.KeepAlive(block)
	runtime.GC()
	if NearLimit() {
		t.Error("memory is short although the garbage was collected")
	}
}
