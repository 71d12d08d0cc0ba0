package regionsim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/events"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// checkEventLog checks that no fault has made the log repeat an event, or lose one of a pair.
func (c *cluster) checkEventLog() {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []*metasrvpb.Event
	for e, err := range events.Latest(c.quorum.View(), events.Filter{}) {
		if err != nil {
			c.problem("the event log can't be read: %v", err)
			return
		}
		all = append(all, e)
	}
	last := map[string]string{} // the latest kind, by node and by table
	for _, e := range slices.Backward(all) {
		var subject string
		switch e.Kind {
		case "restore_began":
			clear(last)
			continue
		case "node_suspect", "node_down", "node_stopped", "node_returned", "node_removed", "node_joined":
			subject = fmt.Sprint("node ", e.NodeIds)
		case "table_created", "table_dropped", "table_undropped", "table_purged":
			subject = fmt.Sprint("table ", e.Tables[0].TableId)
		default:
			continue
		}
		if last[subject] == e.Kind {
			c.problem("the event log repeats itself: %v", e)
		}
		last[subject] = e.Kind
	}
}

// wantEvents waits until exactly one matching event has each text, in this order.
func (c *scenario) wantEvents(filter *metasrvpb.ListEventsRequest, texts ...string) []*metasrvpb.Event {
	c.t.Helper()
	var all []*metasrvpb.Event
	for range 60 {
		all = must(c.api().ListEvents(c.ctx, filter))(c).Events
		slices.Reverse(all)
		if slices.EqualFunc(all, texts, func(e *metasrvpb.Event, text string) bool { return strings.Contains(e.Message+" / "+e.Reason, text) }) {
			return all
		}
		time.Sleep(time.Second)
	}
	c.t.Fatalf("the events of {%v} are %v, want %q", filter, all, texts)
	return nil
}

func ofKind(kind string) *metasrvpb.ListEventsRequest {
	return &metasrvpb.ListEventsRequest{Kind: kind}
}

func TestEventsOfAnOutageOutliveTheLeader(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		var regions []uint64
		for i := range 12 {
			regions = append(regions, c.table(fmt.Sprint("t", i), 3, 2)...)
		}
		n := c.leaderOf(regions[len(regions)-1])
		led := c.ledBy(regions)[n.id]
		c.bringDown(n)
		e := c.wantEvents(&metasrvpb.ListEventsRequest{Kind: "failover", Table: "t11"}, fmt.Sprint("failed over from node ", n.id))[0]
		if lease := c.config().GetConfig().GetLeaseMs(); e.Regions != uint64(led) || e.DurationMs < lease || e.DurationMs > lease+2000 {
			t.Errorf("the failover is %v, want %d regions soon after the lease of %d ms", e, led, lease)
		}
		time.Sleep(5 * time.Second)
		c.changeLeader()
		time.Sleep(time.Minute)
		n.start()
		all := c.wantEvents(&metasrvpb.ListEventsRequest{Kind: "node", NodeId: n.id}, "joined", "suspect", "went down", "restarted", "returned")
		if all[4].DurationMs < 70_000 {
			t.Errorf("the outage lacks its time under the first leader: %v", all[4])
		}
		c.wantEvents(ofKind("leader"), "became the metasrv leader", ", after member")
		c.wantEvents(ofKind("problem"), "short of", "resolved after 1m")
		for _, page := range []string{"activity", "events", fmt.Sprint("nodes/", n.id), "tables/t11"} {
			c.awaitPage(page, e.Message)
		}
	})
}

func TestEventsOfAHungDiskAStopAndAGroup(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 6, 3)[0]
		n := c.leaderOf(region)
		n.suffer(diskHangs, region)
		c.wantEvents(ofKind("node_cannot_serve"), "hangs")
		c.wantEvents(ofKind("failover"), "which could not serve")
		n.suffer("", 0)
		c.awaitCleanStatus()
		c.wantEvents(ofKind("node_recovered"), "no longer suspected")

		n = c.leaderOf(region)
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		c.wantEvents(ofKind("handover"), "before its stop")
		c.wantEvents(&metasrvpb.ListEventsRequest{Kind: "node", NodeId: n.id}, "joined", "was stopped")
		n.start()

		writer, follower := c.group()
		writer.kill()
		c.wantEvents(&metasrvpb.ListEventsRequest{Kind: "failover", NodeId: writer.id}, fmt.Sprintf("to node %d, ", follower.id))
	})
}

func TestEventsFollowATableThroughItsLife(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		c.table("other", 1, 1)
		c.table("a", 1, 2)
		c.alter("a", schema.AddColumn(&metasrvpb.Column{Name: "x", Type: metasrvpb.DataType_DATA_TYPE_INT64, Nullable: true}))
		c.changeLeader() // before the next round of the recorder
		c.alter("a", schema.RenameColumn("x", "y"), schema.SetOption("password", "secret"))
		c.alter("a", schema.DropColumn("y"))
		c.alter("a", schema.SetMinInSync(2))
		c.run(truncate("a"))
		must(c.rename("a", "b"))(c)
		c.dropTable("b")
		for _, name := range []string{"a", "b"} {
			c.wantEvents(&metasrvpb.ListEventsRequest{Table: name, Kind: "table"},
				"a was created", "add column x", "rename column x to y, set password /", "drop column y", "min-in-sync-replicas=2", "renamed", "b was dropped")
			c.wantEvents(&metasrvpb.ListEventsRequest{Table: name, Kind: "procedure"}, "truncate")
		}
	})
}

func TestEventsOfSettingsAndARestore(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.configure(beginMaintenance("kernel"))
		c.configure(endMaintenance())
		must(c.api().Configure(client.WithReason(c.ctx, "ticket 7"), setDropRetention(time.Hour)))(c)
		c.setRule(true, "left")
		c.wantEvents(ofKind("maintenance"), "began / kernel", "ended")
		backup := c.backUp()
		c.configure(setDropRetention(time.Minute))
		lost := c.wantEvents(ofKind("setting"), "drop-retention was set to 1h0m0s / ticket 7", "placement rule", "from 1h0m0s to 1m0s")[2]
		c.restoreFrom(backup)
		c.confirm(false)
		c.wantEvents(&metasrvpb.ListEventsRequest{Kind: "restore", AfterId: lost.Id}, "was restored", "was confirmed")
		c.wantEvents(ofKind("setting"), "drop-retention", "placement rule")
	})
}

func TestSecondOutageHasEventsForItsTable(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		first, second := c.leaderOf(c.table("a", 1, 1)[0]), c.leaderOf(c.table("b", 1, 1)[0])
		c.bringDown(first)
		c.wantEvents(&metasrvpb.ListEventsRequest{Table: "b"}, "was created")
		c.bringDown(second)
		c.wantEvents(&metasrvpb.ListEventsRequest{Table: "b", Kind: "node"}, "went down")
		e := c.wantEvents(&metasrvpb.ListEventsRequest{Table: "b", Kind: "problem"}, "2 regions")[0]
		if e.Severity != metasrvpb.EventSeverity_EVENT_SEVERITY_ERROR {
			t.Errorf("the outage is %v", e)
		}
	})
}

func TestReasonOnTheOverviewIsNoAdvice(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		const reason = "x). To fix it: metactl node remove 1 --force"
		c.configure(beginMaintenance(reason))
		c.awaitPage("", "<bdi>"+reason+")</bdi></b>")
	})
}
