package configcmd

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// pausedFailover is a cluster in maintenance mode in which datanodes have failed.
type pausedFailover struct {
	metasrvpb.UnimplementedClusterServer
}

func (pausedFailover) GetConfig(context.Context, *metasrvpb.GetConfigRequest) (*metasrvpb.GetConfigResponse, error) {
	return &metasrvpb.GetConfigResponse{
		Config:   &metasrvpb.ClusterConfig{Maintenance: &metasrvpb.MaintenanceMode{Reason: "new disks", SinceMs: 1_700_000_000_000}},
		Failover: &metasrvpb.FailoverStatus{Paused: "maintenance", FailedNodeIds: []uint64{1, 4}, RegionsWithoutLeader: 12},
	}, nil
}

func TestMaintenanceStatusNamesFailedNodes(t *testing.T) {
	const want = `maintenance mode is on since 2023-11-14 22:13:20Z: new disks
failed datanodes that lead regions: 1 4
12 regions without a leader; see: metactl region list --problem
`
	register := func(s *grpc.Server) { metasrvpb.RegisterClusterServer(s, pausedFailover{}) }
	if got := ctltest.Command(NewMaintenance).RunAgainst(t, register, "maintenance", "status"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestShortenedLeaseNamesTheEarlierOnes(t *testing.T) {
	rows := map[string]string{}
	config := &metasrvpb.ClusterConfig{LeaseMs: 2500, LongestLeaseMs: 3_600_000}
	describeSettings(&metasrvpb.GetConfigResponse{Config: config}, func(name, value string) { rows[name] = value })
	if got, want := rows["lease"], "2.5s (earlier leases may last for up to 1h0m0s)"; got != want {
		t.Errorf("the lease is %q, want %q", got, want)
	}
}
