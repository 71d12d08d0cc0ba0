package datanode

import (
	"syscall"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (w *world) wantFault(what string, want metasrvpb.StorageFault_Kind) {
	w.t.Helper()
	var got metasrvpb.StorageFault_Kind
	for _, f := range w.m.Report().Health.GetStorageFaults() {
		got = f.GetKind()
	}
	if got != want {
		w.t.Errorf("%s: the report has %s, want %s", what, got, want)
	}
}

func TestStorageCallsAreReported(t *testing.T) {
	simulate(t, func(w *world) {
		const none = metasrvpb.StorageFault_KIND_UNSPECIFIED
		w.promote(configWith(2, 2, inSync()))
		read := func(results ...error) {
			for _, err := range results {
				w.want("read", w.m.Read(w.t.Context(), routeIn(2), func() error { return err }), err)
				w.want("write", w.write(), nil)
			}
		}
		read(errAway, errAway, errAway, syscall.EIO, syscall.EIO, nil, syscall.EIO)
		w.wantFault("refusals and sporadic errors", none)
		read(syscall.EIO, syscall.EIO)
		w.wantFault("three errors in a row", metasrvpb.StorageFault_KIND_FAILS)
		read(nil)

		takes := func() { time.Sleep(2 * time.Second) }
		w.want("write", w.write(takes, func() { w.wantFault("an unusually long write", metasrvpb.StorageFault_KIND_HANGS) }), nil)
		for range minSlowWrites - 1 {
			w.want("write", w.write(takes, func() { w.wantFault("a write as long as the last one", none) }), nil)
		}
		w.wantFault("five slow writes", metasrvpb.StorageFault_KIND_SLOW)
		time.Sleep(2 * faultMemory)
		w.wantFault("an idle replica", none)
	})
}
