package consoletest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// markup causes an error in the browser's log unless it stays text.
const markup = `"><img src=x onerror=alert(1)>`

// pages has a path of each kind, for a database with a procedure and a decision.
var pages = []string{
	"", "activity", "events", "procedures", "procedures/1", "decisions", "decisions/1", "load", "load?by=regions", "nodes", "nodes/1",
	"tables", "tables/requests", "regions", "regions/1025/0", "search?q=1", "actions/drain?id=1", "login",
	"rules", "settings", "backups", "audit", "production",
}

func TestPagesAndActions(t *testing.T) {
	suite.SlowE2E(t)
	t.Parallel()
	b := startBrowser(t)
	c := startDatabase(t, 10, "a", "b", markup)
	defer b.open("about:blank") // before the members end
	_, err := c.db.Exec("CREATE TABLE `" + markup + "?#%` (ts TIMESTAMP(6) NOT NULL COMMENT '" + markup + "', PRIMARY KEY (ts))")
	check(t, err)
	for policy, mode := range map[string]string{"rules": "advise", "balance": "off", "relief": "off", "capacity": "off", "split": "off"} {
		c.metactl("scheduler", "set", policy, mode)
	}
	_, followers := c.roles()
	root := c.proxy(followers[0])
	b.open(root)
	b.see("h1", "The cluster is healthy")

	c.avoidZone("a", nil)
	browse(b)
	reviewDecisions(b)
	c.metactl("scheduler", "rule", "remove", "near-clients") // its violations degrade the cluster
	moveRegions(b, c)
	switchAutomation(b, c)
	for query, title := range map[string]string{
		"node 2": "Node 2", c.Datanodes[2].Addr: "Node 3", "LOGIN": "logins", "1025/1": "Region 1025/1", "procedure 1": "Procedure 1", "decision 1": "Decision 1",
	} {
		run(b, chromedp.KeyEvent("/\b"+query+"\r")) // chromedp also types the shortcut
		b.see("h1", title)
	}
	b.emulate(360, "dark")
	for _, path := range pages {
		b.open(root + "ui/" + path)
		b.await("document.documentElement.scrollWidth <= innerWidth")
	}
	b.open(root)
	b.click("a", "Make leader")
	b.confirm("No region moves", "metactl member transfer-leader m")
	b.see("h1", "The cluster is healthy")
}

func browse(b *browser) {
	b.click("nav a", "Load")
	b.see(".ranking a", "requests")
	b.see(".uplot", "WCU/s")
	b.fill(".ranking .unit", " ")
	b.see("#units:popover-open", "read capacity unit")
	b.click(".tabs a", "Writes")
	b.click(".tabs a", "Week")
	b.click(".heat a", "node 3")
	b.see("dd", "zone="+markup)
	b.click("dd a", "including")
	b.see("h1", "Regions on node 3")
	b.click(".tabs a", "With problems")
	b.see(".empty", "No region has a problem")

	b.click("nav a", "Tables")
	b.see("td .state", "healthy")
	b.click("td a", markup+"?#%")
	b.see("h1", markup+"?#%")
	b.see("td.text", markup)

	b.click("nav a", "Rules")
	b.see("td", "must not have zone=a")

	// A refresh keeps the focus, and what was typed.
	b.click("nav a", "Nodes")
	b.fill("[name=filter]", "zone=")
	b.await("(window.shown ??= updated.textContent) != updated.textContent")
	run(b, chromedp.KeyEvent("b\r"))
	b.await("document.querySelectorAll('tbody a').length == 1 && " + element("tbody a", "2"))

	b.fill("#theme", " ")
	b.click("nav a", "Regions")
	b.await("getComputedStyle(document.body).colorScheme == 'dark'")
}

func reviewDecisions(b *browser) {
	b.click("nav a", "Activity")
	b.click(".timeline a", "Approve")
	b.confirm("as soon as the limits allow it", "metactl decision approve ")
	b.click("dd a", "procedure ")
	b.see("h1 .state", "done")

	b.click("nav a", "Activity")
	b.click(".tabs a", "Decisions")
	b.click(".timeline a", "Reject")
	b.fill("[name=reason]", markup)
	b.confirm("will not be executed", "--reason '"+markup+"'")
	b.see("h1 .state", "rejected")
	b.see("dd", "console: "+markup)
}

func moveRegions(b *browser, c *cluster) {
	b.click("nav a", "Tables")
	b.click("td a", "requests")
	b.see(".zone", "Zone "+markup)
	b.await("document.querySelectorAll('.grid .leader').length == 8")
	b.click(".grid tbody:last-child a.cell.follower", "") // on node 2
	b.click("a[href$='to=2']", "Make leader")
	b.confirm("Node 2 becomes the leader", "metactl region transfer-leader 1024/")
	b.see("h1 .state", "done")

	b.click("nav a", "Nodes")
	b.click("a[href='nodes/1']", "")
	b.click("a", "Drain")
	b.await(`/moves [1-9]\d* replicas, [1-9][\d.]* (Ki|Mi)?B/.test(effect.textContent)`)
	// A paused target keeps the drain running until it is cancelled.
	c.Datanodes[1].Process.Pause()
	b.confirm("can take replicas", "metactl node drain 1")
	b.see("dd progress", "")
	b.click("main > header a", "Cancel")
	b.confirm("Drain node 1", "metactl procedure cancel ")
	c.Datanodes[1].Process.Resume()
	b.see("h1 .state", "cancelled")

	c.metactl("node", "drain", "1")
	b.click("dd a", "node 1")
	b.click("a", "Undrain")
	b.confirm("can get replicas again", "metactl node undrain 1")
	b.see("a", "Drain")
}

func switchAutomation(b *browser, c *cluster) {
	b.click("nav a", "Overview")
	b.click("a", "Pause")
	b.fill("[name=for]", "2 h")
	b.confirm("No policy starts", "metactl scheduler pause --for 2h")
	b.see("td", "for 2 h")
	b.click("a", "Resume")
	b.confirm("decides again", "metactl scheduler resume")
	b.see("a", "Pause")

	b.click("a", "Maintenance")
	b.fill("[name=reason]", markup)
	b.confirm("failover and repair stop", "metactl maintenance on '"+markup+"'")
	b.see("h1", "degraded")
	b.see(".problems code", "metactl maintenance off")
	if status := c.metactl("maintenance", "status"); !strings.Contains(status, "onerror") {
		b.t.Errorf("metactl doesn't show the reason: %s", status)
	}
	b.click("a", "End")
	b.confirm("failover and repair resume", "metactl maintenance off")
	b.see("a", "Maintenance")
}

func TestOverviewDuringAnOutage(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	b := startBrowser(t)
	c := startMembers(t, local.ClusterSize{Members: 3})
	defer b.open("about:blank")
	leader, followers := c.roles()
	b.open(c.proxy(followers[0]))
	b.see("h1", "healthy")
	b.await("window.notReloaded = true")

	leader.Kill()
	b.see("h1", "degraded")
	b.see(".problems code", "metactl member remove "+leader.ID)

	followers[1].Kill()
	b.see("h1", "unavailable")
	b.see("#no-leader", "state of member "+followers[0].ID+", which is up to")
	b.see("td", leader.HTTP)
	b.see(".problems b", "reach a majority")
	b.await("document.querySelectorAll('td .silent').length == 2")
	b.await("!" + element("a[href^=actions]", ""))

	check(t, c.StartMember(leader, memberFlags...))
	check(t, c.StartMember(followers[1], memberFlags...))
	b.see("h1", "healthy")
	b.await("window.notReloaded && !" + element("#no-leader", ""))
}

func TestLogin(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	b := startBrowser(t)
	admin, file := strings.Repeat("secret", 5), filepath.Join(t.TempDir(), "bootstrap")
	check(t, os.WriteFile(file, []byte(admin), 0o600))
	c := startMembers(t, local.ClusterSize{Members: 1}, "--auth", "--bootstrap-token-file", file)
	defer b.open("about:blank")
	reader := strings.TrimSpace(c.metactl("token", "create", "--name", "wall", "--role", "reader", "--token-file", file))
	activity := c.proxy(c.Members[0]) + "ui/activity"

	b.open(activity)
	b.fill("[name=token]", reader+"\r")
	b.see("footer", "wall (reader)")
	b.see("th", "Scheduler")
	b.await("document.cookie == '' && !" + element("a[href^=actions]", ""))

	// A link on another site needs no second login.
	b.open("data:text/html,<a href='" + activity + "'>shared</a>")
	b.click("a", "shared")
	b.see("h1", "Activity")

	c.metactl("token", "revoke", "wall", "--token-file", file)
	b.see("h1", "Log in")
	b.fill("[name=token]", admin+"\r")
	b.see("a", "Pause")
	b.click("nav a", "Audit")
	b.fill("[name=method]", "revoke\r")
	b.await("document.querySelectorAll('.timeline li').length == 1 && " + element(".timeline li", "token wall"))
	b.click("#logout", "")
	b.see("h1", "Log in")
}
