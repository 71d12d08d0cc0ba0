package leader

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestMayHaveMissedRemoval(t *testing.T) {
	config := func(epoch, confVersion uint64, replicas ...uint64) *metasrvpb.RegionConfig {
		c := &metasrvpb.RegionConfig{LeaderEpoch: epoch, ConfVersion: confVersion}
		for _, id := range replicas {
			c.Replicas = append(c.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: id})
		}
		return c
	}
	stored := config(3, 10, 1, 2)
	marked := config(3, 10, 1, 2)
	marked.Forks = []*metasrvpb.Fork{{}}
	for name, test := range map[string]struct {
		start, current *metasrvpb.RegionConfig
		want           bool
	}{
		"no change":               {stored, stored, false},
		"elections":               {stored, config(6, 13, 1, 2), false},
		"added":                   {stored, config(3, 11, 1, 2, 3), false},
		"removed":                 {stored, config(3, 11, 1), true},
		"added and removed":       {stored, config(3, 12, 1, 2), true},
		"marker of a removal":     {marked, stored, true},
		"no stored configuration": {nil, config(1, 1, 1), true},
	} {
		origin := Origin{StartConfig: test.start}
		if got := origin.mayHaveMissedRemoval(test.current); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
