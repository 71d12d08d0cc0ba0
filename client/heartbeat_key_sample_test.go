package client

import (
	"context"
	"slices"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// No key makes a heartbeat too large, or impossible to encode.
func TestKeySampleFitsIntoAHeartbeat(t *testing.T) {
	for key, want := range map[string]int{"a": 512, strings.Repeat("a", 2000): 128, strings.Repeat("a", 100_000): 0, "\xff": 0} {
		task := &HeartbeatTask{cfg: HeartbeatConfig{SampleKeys: func(context.Context, *metasrvpb.SampleKeys) (*metasrvpb.KeySample, error) {
			return &metasrvpb.KeySample{Stored: slices.Repeat([]*metasrvpb.RangeBound{{Values: []*metasrvpb.Value{partition.String(key).Proto()}}}, 512)}, nil
		}}}
		if sample, err := task.sampleKeys(t.Context(), nil); (err != nil) != (want == 0) || err == nil && len(sample.Stored) != want {
			t.Errorf("keys of %d bytes: got %d (%v), want %d", len(key), len(sample.GetStored()), err, want)
		}
	}
}
