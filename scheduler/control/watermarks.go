package control

import (
	"context"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The metasrv leader stores the watermarks of watermarksPerPeriod replicas in each watermarkPeriod.
const (
	watermarkPeriod     = 2 * time.Second
	watermarksPerPeriod = 4000
)

// storeWatermarks tells later metasrv leaders the log positions of datanodes (rule 21).
func (t *Term) storeWatermarks(ctx context.Context) {
	failing := false
	for pause := watermarkPeriod; Pause(ctx, pause); {
		cmd, examined, err := t.Tracker.ChangedWatermarks(t.View(), watermarksPerPeriod)
		if cmd != nil {
			// Without a term, it is refused like a client's write, and spares a full disk.
			// In a later term it is harmless, because the logs have been that long.
			_, err = t.Node.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_STORE_WATERMARKS, Payload: cmd})
		}
		if err != nil && !failing && ctx.Err() == nil {
			t.Log.Warn("the log positions of datanodes could not be stored", "error", err)
		}
		failing, pause = err != nil, max(watermarkPeriod, watermarkPeriod*time.Duration(examined)/watermarksPerPeriod)
	}
}
