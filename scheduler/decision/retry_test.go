package decision_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c cluster) scheduleRetry() *metasrvpb.PolicyRetry {
	c.t.Helper()
	command := c.settings().DowngradeCommand(c.View(), balance, "why")
	command.GetPolicy().Retry = &metasrvpb.PolicyRetry{NextAtMs: 9, BackoffMs: 6}
	c.want(c.configure(command), nil)
	return command.GetPolicy().Retry
}

// The second setback may be one that is never retried.
func TestSecondSetbackCancelsTheRetry(t *testing.T) {
	c := newCluster(t)
	c.scheduleRetry()
	c.want(c.configure(c.settings().DowngradeCommand(c.View(), balance, "another reason")), nil)
	if p := c.settings().Policies[0]; p.Retry != nil || !p.SetBack {
		t.Errorf("the setting is %v", p)
	}
}

func TestRestoreKeepsRetriesAndPools(t *testing.T) {
	c := newCluster(t)
	retry, need := c.scheduleRetry(), &metasrvpb.PoolNeed{Count: 2, Zone: "c"}
	c.record(&metasrvpb.Decision{
		Policy: capacity, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: running, NeededNodes: 2, NeededPools: []*metasrvpb.PoolNeed{need},
	})
	c.want(c.procedure(restoreKind, &storagepb.ProcedureRecord{}), nil)
	if d := c.get(1); d.State != expired || d.NeededNodes != 2 || !proto.Equal(d.NeededPools[0], need) {
		t.Errorf("the decision is %v", d)
	}
	if p := c.settings().Policies[0]; !proto.Equal(p.Retry, retry) {
		t.Errorf("the setting is %v", p)
	}
}
