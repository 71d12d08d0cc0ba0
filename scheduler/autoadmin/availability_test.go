package autoadmin

import (
	"testing"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

func TestReturnByAClockThatWasAhead(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	ahead := now.Add(24 * time.Hour)
	p := newAvailability(&storagepb.NodeRecord{RegisteredAtMs: ahead.UnixMilli()}, true, ahead)
	if p.update(now, true, true, 0); p.rejoinedAt.After(now) {
		t.Errorf("at %s, the node has returned at %s", now, p.rejoinedAt)
	}
}
