package cluster

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// keyAndValue has the columns of the table. Rows are partitioned by the key.
var keyAndValue = []*metasrvpb.Column{
	{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_STRING}, {Name: "v", Type: metasrvpb.DataType_DATA_TYPE_STRING},
}

// electingRouter has one table with one region. The region has a leader only when elected is set.
type electingRouter struct {
	metasrvpb.RouterClient
	elected atomic.Bool
}

// Router implements client.RouterSource.
func (r *electingRouter) Router() metasrvpb.RouterClient { return r }

// Route implements metasrvpb.RouterClient.
func (r *electingRouter) Route(_ context.Context, request *metasrvpb.RouteRequest, _ ...grpc.CallOption) (*metasrvpb.RouteResponse, error) {
	leader := uint64(math.MaxUint64)
	if r.elected.Load() {
		leader = 0
	}
	return &metasrvpb.RouteResponse{
		Header: &metasrvpb.ResponseHeader{}, Peers: []*metasrvpb.Peer{{Id: 1, Addr: "node-1:1"}},
		TableRoutes: []*metasrvpb.TableRoute{{
			Table: &metasrvpb.Table{Id: 1024, TableName: request.GetTableNames()[0], Schema: &metasrvpb.TableSchema{
				Columns: keyAndValue,
			}, PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
				Hash: &metasrvpb.HashRule{Columns: []string{"k"}, Partitions: 1},
			}}},
			RegionRoutes: []*metasrvpb.RegionRoute{{
				Region: &metasrvpb.Region{Id: uint64(metasrv.NewRegionID(1024, 0))}, LeaderPeerIndex: leader, LeaderEpoch: 1,
			}},
		}},
	}, nil
}

// TestWritesWaitForALeader checks the queue for writes to a region without a leader. Some large
// writes wait, and the others are refused at once. The waiting writes go on as soon as the region
// has a leader, and fail if it gets none in time.
func TestWritesWaitForALeader(t *testing.T) {
	for name, elected := range map[string]bool{"elected in time": true, "not elected": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const writes = 40
				var router electingRouter
				c := &Cluster{cfg: Config{Timeout: DefaultTimeout}, routes: client.NewRouteCache(&router)}
				in := Insert{
					Table: &Table{ID: 1024, Name: c.Name("public", "t"), Schema: &metasrvpb.TableSchema{Columns: keyAndValue}},
					Rows:  [][]any{{"key", strings.Repeat("x", 1<<20)}},
				}
				ws, err := c.newTableWrites([]Insert{in})
				if err != nil {
					t.Fatal(err)
				}
				outcomes := make(chan error, writes)
				for range writes {
					go func() {
						groups, err := c.splitByRegionThrottled(t.Context(), ws)
						if err == nil && (len(groups) != 1 || !groups[0].Region.HasLeader()) {
							t.Errorf("groups without a leader: %v", groups)
						}
						outcomes <- err
					}()
				}
				time.Sleep(time.Second)
				synctest.Wait()
				refused := len(outcomes)
				if refused < writes/2 || refused > writes-5 {
					t.Errorf("%d of %d writes were refused while the region has no leader", refused, writes)
				}
				for range refused {
					if err := <-outcomes; !errors.Is(err, metasrv.ErrOverloaded) {
						t.Errorf("a write that is one too many: %v, want OverloadedError", err)
					}
				}
				router.elected.Store(elected)
				began := time.Now()
				for range writes - refused {
					if err := <-outcomes; elected != (err == nil) || !elected && !errors.Is(err, client.ErrRegionUnavailable) {
						t.Errorf("a write that waited: %v", err)
					}
				}
				if took := time.Since(began); elected && took > time.Second || took > DefaultTimeout {
					t.Errorf("the waiting writes ended after %s", took)
				}
				synctest.Wait()
				if n := len(c.admission.queues); n != 0 {
					t.Errorf("%d queues are left after all writes", n)
				}
			})
		})
	}
}
