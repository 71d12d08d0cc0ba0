package regionsim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// While the state exceeds its quota, a new metasrv leader replaces a dead datanode, and rebuilds
// its replicas on a new one. After a delete, tables can be created again.
func TestFailoverAndRepairBeyondTheQuota(t *testing.T) {
	runScenario(t, 3, repairing, func(t *testing.T, c *scenario) {
		regions := c.table("t", 6, 3)
		c.table("unused", 1, 3)
		must(c.operator.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("fills the reserve"), Value: make([]byte, 1<<18)}))(c)
		c.configure(&metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_StateQuotaBytes{StateQuotaBytes: 1 << 20}})
		must(c.operator.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("large"), Value: make([]byte, 1<<20)}))(c)
		began := time.Now()
		_, err := c.operator.Router().Create(t.Context(), clienttest.HashTable("new", 1, 3))
		if took := time.Since(began); !errors.Is(err, metasrv.ErrQuotaExceeded) || took > time.Second {
			t.Fatalf("after %s, the creation returns %v", took, err)
		}
		c.dropTable("unused")

		c.changeLeader()
		c.awaitLeases(regions...)
		dead, added := c.leaderOf(regions[0]), c.join()
		dead.kill()
		c.awaitFailover(dead, regions...)
		c.eventually("the replicas are rebuilt", func() bool {
			return !slices.ContainsFunc(regions, func(region uint64) bool { return !c.inSync(region, added) })
		})
		c.awaitWrites(regions...)
		c.awaitStatus("new keys and tables are refused", "quota of 1.0 MiB")
		c.metricsHave("metasrv_state_quota_bytes 1.048576e+06")

		must(c.operator.Store().DeleteRange(t.Context(), &metasrvpb.DeleteRangeRequest{Key: []byte("large")}))(c)
		c.table("new", 1, 3)
	})
}
