package regionsim

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// watchConsole requests pages until the cluster ends. Whatever the state is, they must render.
func (c *cluster) watchConsole() {
	pages := []string{
		"", "activity", "load?by=regions", "nodes", "nodes/1", "tables/t0", "regions", "regions/1024/0", "procedures/1", "decisions/1",
		"tables", "settings",
	}
	for i := 0; c.pki == nil && c.pause(7*time.Second); i++ {
		path := "/ui/" + pages[i%len(pages)]
		if code, body, _ := c.fetch(path); code == http.StatusInternalServerError {
			c.mu.Lock()
			c.problem("the page %s fails: %s", path, body)
			c.mu.Unlock()
		}
	}
}

func (c *scenario) awaitPage(path string, parts ...string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("the page %q has %q", path, parts), func() bool {
		time.Sleep(time.Second)
		_, body := c.get("/ui/" + path)
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(string(body), part) })
	})
}

func TestConsoleAfterARestoreAndAFailure(t *testing.T) {
	withOldAndNewNodes(t, 3, func(t *testing.T, c *scenario, _ func(*datanode)) {
		c.table("a", 2, 2)
		c.restoreFrom(c.backUp())
		c.awaitPage("", "is degraded", "<code>metactl quarantine", "state halted")
		c.awaitPage("actions/drain?id=1", "halted at present")
		c.confirm(false)
		region := c.table("b", 1, 1)[0]
		c.awaitPage("", "is healthy")
		c.awaitPage(fmt.Sprint("regions/", region), "Region "+metasrv.RegionID(region).String(), fmt.Sprint("id ", region))

		c.bringDown(c.leaderOf(region))
		c.awaitPage("", "health outage", "1 down")
		c.awaitPage("tables/b", "state down", "state problem")
		c.awaitPage("regions?only=problems", metasrv.RegionID(region).String())
	})
}

func TestConsoleShowsTheProgramOfANode(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		n := c.join(supporting(1, 3))
		c.awaitPage(fmt.Sprint("nodes/", n.id), "<dt>Build<dd>v3", "<dt>Data versions<dd>1 to 3")
	})
}

func TestRankingsAndHeatMapsShowTheWrites(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		for range 3 {
			c.join(withLoadReports)
		}
		c.table("small", 1, 2)
		region := c.table("large", 3, 2)[0]
		time.Sleep(12*time.Minute + 30*time.Second)
		before := c.writes(region)
		time.Sleep(time.Minute)
		rate := float64(c.writes(region)-before) / 60
		wantNear := func(what string, got, want float64) {
			t.Helper()
			if got < 0.7*want || got > 1.3*want || want == 0 {
				t.Errorf("%s has %.1f WCU/s, want %.1f", what, got, want)
			}
		}
		top := must(c.api().GetTopLoad(c.ctx, &metasrvpb.GetTopLoadRequest{}))(c)
		if len(top.Tables) != 2 || len(top.Regions) != 4 || top.Tables[0].TableName.TableName != "large" {
			t.Fatalf("the ranking is %v", top)
		}
		wantNear("the ranked table", top.Tables[0].WcusPerSecond, 3*rate)
		wantNear("the ranked region", top.Regions[0].WcusPerSecond, rate)
		heat := func(request *metasrvpb.GetHeatMapRequest) []*metasrvpb.HeatMapRow {
			return must(c.api().GetHeatMap(c.ctx, request))(c).Rows
		}
		wantNear("the table's row", float64(heat(&metasrvpb.GetHeatMapRequest{Subject: metasrvpb.HeatMapSubject_HEAT_MAP_SUBJECT_TABLES})[0].Values[59]), 3*rate)
		wantNear("the row of all its regions", float64(heat(&metasrvpb.GetHeatMapRequest{TableName: top.Tables[0].TableName, Rows: 1, Hours: 2})[0].Values[1]), rate)

		c.bringDown(c.node(1))
		time.Sleep(2 * time.Minute)
		for _, row := range heat(&metasrvpb.GetHeatMapRequest{}) {
			if v := row.Values; v[0] != -1 || v[50] < 0 || (v[59] == -1) != (row.NodeId == 1) {
				t.Errorf("node %d has %v, want -1 before its start and while it is silent", row.NodeId, v)
			}
		}
		if own := must(c.api().GetTopLoad(c.ctx, &metasrvpb.GetTopLoadRequest{Filter: &metasrvpb.GetTopLoadRequest_NodeId{NodeId: 1}}))(c); len(own.Regions) > 0 {
			t.Errorf("the silent node has load: %v", own)
		}
	})
}
