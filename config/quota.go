package config

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// minStateQuota is the smallest quota in bytes. A smaller number probably lacks its unit.
	minStateQuota = 1 << 20
	// StateQuotaMinVersion is the command version that introduced the quota.
	StateQuotaMinVersion = 5
	// stateQuotaField is the field number of ClusterConfig.state_quota_bytes.
	stateQuotaField = 11
)

// StateQuota returns the quota of the state in bytes, or 0 if there is none. It doesn't allocate,
// because each put calls it.
func StateQuota(v state.View) uint64 {
	record, _ := v.Get(Key)
	bytes, _ := state.Field(record, stateQuotaField)
	return bytes
}

func setStateQuota(c *storagepb.ClusterConfig, bytes uint64) error {
	if bytes != 0 && bytes < minStateQuota {
		return metasrv.InvalidArgument("state_quota_bytes", "is %d, but must be at least 1 MiB, or 0 for no quota", bytes)
	}
	c.StateQuotaBytes = bytes
	return nil
}
