package replicated

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/frontend"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestTableThatGotTooFewReplicasIsNamed(t *testing.T) {
	simulateNewCluster(t, inMemory, func(t *testing.T, c *cluster) {
		const kind, scan = "few_replicas", 16 * time.Second
		time.Sleep(2 * time.Second)
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("usual", 1, 0)))
		c.nodes[1].stop()
		c.nodes[2].stop()
		time.Sleep(5 * time.Second)
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("asked", 1, 1)))
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("short", 1, 0)))
		time.Sleep(scan)
		c.wantFinding(kind)

		c.start(c.nodes[1])
		c.start(c.nodes[2])
		time.Sleep(scan)
		named := []string{"table greptime.public.short got", "metactl table set-replicas greptime.public.short 2"}
		c.wantFinding(kind, named...)

		c.migrate("short", 1) // a move stores the replication factor
		c.migrate("asked", 1)
		c.restore(c.backUp())
		c.endQuarantine()
		time.Sleep(scan)
		c.wantFinding(kind, named...)

		confirm := &metasrvpb.SetTableReplicas{
			TableName: &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: "short"}, Replicas: 1,
		}
		resp, err := c.Metasrv().Cluster().StartProcedure(t.Context(), &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_SetTableReplicas{SetTableReplicas: confirm},
		})
		c.await(resp.GetProcedure(), err)
		c.wantFinding(kind) // before the next scan
		time.Sleep(scan)
		c.wantFinding(kind)
	})
}
