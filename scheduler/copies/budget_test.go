package copies

import (
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func wantWait(t *testing.T, got, part string) {
	t.Helper()
	if (got == "") != (part == "") || !strings.Contains(got, part) {
		t.Errorf("waits for %q, want %q", got, part)
	}
}

func TestLimitsOfCopies(t *testing.T) {
	b := New(&metasrvpb.SchedulerSettings{Copies: 2, CopiesPerNode: 1, CopyBytesPerSecond: 90}, &Bandwidth{}, time.Unix(0, 0))
	b.Add(1, 2, 0)
	wantWait(t, b.Wait(3, 2), "node 2")
	wantWait(t, b.Wait(3, 4), "")
	b.RepairWaits = true
	wantWait(t, b.Wait(3, 4), "repairs come first")
	wantWait(t, b.WaitToRepair(3, 4), "")
	b.Add(3, 4, 0)
	wantWait(t, b.WaitToRepair(5, 6), "in the cluster")
	if shares, newSourceRate := b.Bandwidths(); shares[1] != 45 || shares[3] != 45 || newSourceRate != 30 {
		t.Errorf("bandwidths: %v, %d", shares, newSourceRate)
	}
}

func TestBandwidthRefills(t *testing.T) {
	limits, bucket := &metasrvpb.SchedulerSettings{CopiesPerNode: 2, CopyBytesPerSecond: 10}, &Bandwidth{}
	at := func(second int64) *Budget { return New(limits, bucket, time.Unix(second, 0)) }
	wantWait(t, at(0).Wait(), "")
	bucket.Spend(700) // the bucket holds 600 bytes
	wantWait(t, at(9).Wait(), "used that up")
	wantWait(t, at(9).WaitToRepair(), "")
	wantWait(t, at(10).Wait(), "")
}
