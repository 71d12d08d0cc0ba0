package regionsim

import (
	"html"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestTableListHasSizeHealthAndDroppedTables(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		c.table("my table", 1, 2)
		c.retain("my table", time.Hour)
		c.awaitPage("tables", "Dropped tables", "my%20table?dropped=1")
		c.awaitPage("tables/my%20table", html.EscapeString("metactl table undrop '"+metasrv.DefaultCatalog+".public.my table'"))
		regions := c.table("my table", 2, 2)
		c.awaitPage("tables/my%20table?dropped=1", "metactl table undrop --id 1024 --as")

		c.awaitWrites(regions...)
		c.awaitPage("tables", "state healthy")
		request := &metasrvpb.GetTableStatsRequest{TableIds: []uint64{7, uint64(metasrv.RegionID(regions[0]).Table())}}
		stats := must(c.api().GetTableStats(c.ctx, request))(c).Tables
		if len(stats) != 1 || stats[0].Regions != 2 || stats[0].Rows == 0 || stats[0].SizeBytes != stats[0].Rows*recordBytes {
			t.Errorf("the stats are %v", stats)
		}
		c.bringDown(c.node(1))
		c.awaitPage("tables", "state degraded", "2 regions")
		c.bringDown(c.node(2))
		c.awaitPage("tables", "state unavailable", "2 regions")
	})
}

func TestLoadOutlivesSplitsAndLeaderChanges(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		c.join(withLoadReports)
		region := c.table("t", 1, 1)[0]
		time.Sleep(13 * time.Minute)
		// heat returns the sum of the table's rows in the minute that contains at.
		heat := func(at time.Time) (sum float64) {
			m := must(c.api().GetHeatMap(c.ctx, &metasrvpb.GetHeatMapRequest{TableName: clienttest.TableName("t")}))(c)
			for _, row := range m.Rows {
				sum += float64(row.Values[(at.UnixMilli()-m.StartMs)/int64(m.StepMs)])
			}
			return sum
		}
		earlier := time.Now().Add(-time.Minute)
		want := heat(earlier)
		check := func(when string) {
			t.Helper()
			if got := heat(earlier); want <= 0 || got < 0.99*want || got > 1.01*want {
				t.Errorf("%s, the heat map has %.1f WCU/s, want %.1f", when, got, want)
			}
			// Each region has its own writer, so a split raises the average slowly.
			top := must(c.api().GetTopLoad(c.ctx, &metasrvpb.GetTopLoadRequest{}))(c)
			if got := top.Total.GetWcusPerSecond(); len(top.Tables) != 1 || top.Tables[0].WcusPerSecond != got || got < 0.8*want || got > 1.7*want {
				t.Errorf("%s, the ranking is %v, want about %.1f WCU/s", when, top, want)
			}
		}
		for _, change := range []string{"split", "split", "merge"} {
			request := split(region)
			if change == "merge" {
				request = merge(region)
			}
			c.run(request)
			check("after a " + change)
			region = c.awaitTidy(region)[0]
		}
		time.Sleep(15 * time.Second)
		c.changeLeader()
		c.changeLeader() // back again, because simulated members do not replicate the load history
		time.Sleep(3 * time.Second)
		check("after a change of the metasrv leader")
		time.Sleep(2 * time.Minute)
		if got := heat(time.Now().Add(-time.Minute)); got < want {
			t.Errorf("the new regions have %.1f WCU/s in the heat map, want at least %.1f", got, want)
		}
	})
}
