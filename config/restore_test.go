package config_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A restored state records the longest lease that may still run, unless new leases are as long.
func TestRestoreHook(t *testing.T) {
	for _, tt := range []struct{ lease, longest, want time.Duration }{
		{3 * time.Second, time.Hour, time.Hour},
		{3 * time.Second, 3 * time.Second, 0},
		{time.Minute, 3 * time.Second, 0},
		{time.Minute, 0, 0},
		{0, time.Hour, time.Hour}, // the state is from before leases were recorded
	} {
		node := memory.New(config.NewApplier(), restoreApplier{tt.longest})
		if tt.lease > 0 {
			propose(t, node, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
				Change: &storagepb.ConfigureCluster_LeaseMs{LeaseMs: uint64(tt.lease.Milliseconds())},
			})
		}
		propose(t, node, restoreKind, &storagepb.RegisterNode{})
		c, err := config.Of(node.View())
		if err != nil || c.LongestLeaseMs != uint64(tt.want.Milliseconds()) || c.LeaseMs != uint64(tt.lease.Milliseconds()) {
			t.Errorf("lease %s, longest %s: %v, %v; want %s", tt.lease, tt.longest, c, err, tt.want)
		}
	}
}

func propose(t *testing.T, node *memory.Node, kind storagepb.CommandKind, command proto.Message) {
	t.Helper()
	if _, err := node.Propose(t.Context(), state.Proposal{Kind: kind, Payload: command}); err != nil {
		t.Fatal(err)
	}
}

// restoreKind is a test command that runs the restore hook.
const restoreKind = storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE

type restoreApplier struct{ longest time.Duration }

func (restoreApplier) Kinds() []storagepb.CommandKind { return []storagepb.CommandKind{restoreKind} }

func (a restoreApplier) Apply(tx state.Tx, _ storagepb.CommandKind, _ []byte) (proto.Message, error) {
	return nil, config.RestoreHook(a.longest)(tx)
}
