package copies

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func wantWait(t *testing.T, got, part string) {
	t.Helper()
	if (got == "") != (part == "") || !strings.Contains(got, part) {
		t.Errorf("waits for %q, want %q", got, part)
	}
}

func TestLimitsOfCopies(t *testing.T) {
	b := New(&metasrvpb.SchedulerSettings{Copies: 2, CopiesPerNode: 1, CopyBytesPerSecond: 90}, &BandwidthLimiter{}, time.Unix(0, 0))
	b.AddCopy(1, 2, 0)
	wantWait(t, b.WaitReason(3, 2), "node 2")
	wantWait(t, b.WaitReason(3, 4), "")
	b.RepairWaiting = true
	wantWait(t, b.WaitReason(3, 4), "repairs come first")
	wantWait(t, b.RepairWaitReason(3, 4), "")
	b.AddCopy(3, 4, 0)
	wantWait(t, b.RepairWaitReason(5, 6), "in the cluster")
	if shares, newSourceRate := b.BandwidthBySource(); shares[1] != 45 || shares[3] != 45 || newSourceRate != 30 {
		t.Errorf("bandwidths: %v, %d", shares, newSourceRate)
	}
}

func TestBandwidthRefills(t *testing.T) {
	limits, bucket := &metasrvpb.SchedulerSettings{CopiesPerNode: 2, CopyBytesPerSecond: 10}, &BandwidthLimiter{}
	at := func(second int64) *Budget { return New(limits, bucket, time.Unix(second, 0)) }
	wantWait(t, at(0).WaitReason(), "")
	bucket.Spend(700) // the bucket holds 600 bytes
	wantWait(t, at(9).WaitReason(), "used that up")
	wantWait(t, at(9).RepairWaitReason(), "")
	wantWait(t, at(10).WaitReason(), "")
}

func TestSmallCopies(t *testing.T) {
	b := New(&metasrvpb.SchedulerSettings{Copies: 18, CopiesPerNode: 2, CopyBytesPerSecond: 330}, &BandwidthLimiter{}, time.Unix(0, 0))
	b.AddCopy(1, 3, 0)
	for range 16 {
		wantWait(t, b.WaitReason(2, 3), "")
		b.AddSmallCopy(2, 3, 0)
	}
	wantWait(t, b.WaitReason(2, 3), "node 3")
	b.AddSmallCopy(4, 5, 0)
	wantWait(t, b.WaitReason(4, 5), "in the cluster")
	if shares, _ := b.BandwidthBySource(); shares[1] != 160 || shares[2] != 160 || shares[4] != 10 {
		t.Errorf("bandwidths: %v", shares)
	}
}

func TestNodesThatCatchUpShareTheBandwidth(t *testing.T) {
	b := New(&metasrvpb.SchedulerSettings{Copies: 2, CopiesPerNode: 3, CopyBytesPerSecond: 90}, &BandwidthLimiter{}, time.Unix(0, 0))
	b.AddCopy(1, 2, 0)
	b.AddCatchUps([]metasrv.NodeID{1, 3})
	if rates, _ := b.BandwidthBySource(); rates[1] != 60 || rates[3] != 30 || b.CopiesPerNode() != 2 || b.WaitReason(1, 3) != "" {
		t.Errorf("the rates are %v, a node runs %d copies, and the next copy waits for %q", rates, b.CopiesPerNode(), b.WaitReason(1, 3))
	}
}
