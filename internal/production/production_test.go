package production

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var now = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// cluster is a model from which facts are made.
type cluster struct {
	Facts
	nodes  []*metasrvpb.Node
	tables []table
}

type table struct {
	name                string
	nodes               []uint64
	factor, minimum     uint32
	ownMinimum          bool
	backupAge, interval time.Duration
}

// readyCluster returns a cluster that follows all advice.
func readyCluster() *cluster {
	c := &cluster{tables: []table{{name: "t", nodes: []uint64{1, 2, 3}, minimum: 2}}}
	c.Facts = Facts{
		ClusterID: 7, ClusterVersion: 6, Role: metasrvpb.Role_ROLE_ADMIN, StateBytes: 1000, KnowsTableBackups: true,
		Config: &metasrvpb.ClusterConfig{
			DropRetentionMs: new(uint64(1)), MinInSyncReplicas: new(uint32(2)), StateQuotaBytes: new(uint64(1 << 28)), EligibleLeaderReplicas: new(true),
		},
		Backups:      &metasrvpb.GetBackupStatusResponse{Store: "/b", Backups: []*metasrvpb.BackupFile{{}}},
		BackupOffers: map[string]BackupOffer{"v1": {Offered: true}},
	}
	for _, zone := range []string{"a", "b", "c"} {
		security := &metasrvpb.SecuritySettings{Auth: true, AuthRequired: true, Tls: true, PeerTls: true, PeerCertificates: true}
		c.Members = append(c.Members, Member{
			Member: &metasrvpb.Member{Id: "m" + zone, Voter: true}, Security: security,
			Setup: &metasrvpb.GetMemberSetupResponse{Zone: zone, ExpectedClusterId: 7, SavesBackups: true, MemoryLimitBytes: 1 << 30},
		})
		c.addNode(zone)
	}
	return c
}

func (c *cluster) addNode(zone string) {
	c.nodes = append(c.nodes, &metasrvpb.Node{
		Peer: &metasrvpb.Peer{Id: uint64(len(c.nodes) + 1)}, State: metasrvpb.NodeState_NODE_STATE_LIVE,
		Info: &metasrvpb.NodeInfo{
			Version: "v1", KeepsLeases: true, Labels: map[string]string{"zone": zone}, Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_MIN_IN_SYNC},
		},
	})
}

// useDefaults gives the cluster the default replicas and minimum.
func (c *cluster) useDefaults() {
	c.Config.MinInSyncReplicas = nil
	c.tables[0] = table{name: "t", nodes: []uint64{1, 2}}
}

func (c *cluster) check(waivers ...string) Report {
	inventory := NewInventory(c.nodes, c.Config.GetMinInSyncReplicas())
	tally := NewTally(inventory, now)
	for _, model := range c.tables {
		t := NewTable(1, &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: model.name})
		t.ReplicationFactor = max(model.factor, uint32(len(model.nodes)))
		t.MinInSyncReplicas = model.minimum
		t.HasOwnMinimum = model.ownMinimum
		t.LastBackupMs = now.Add(-model.backupAge).UnixMilli()
		t.BackupIntervalMs = uint64(model.interval.Milliseconds())
		var replicas []Replica
		for _, node := range model.nodes {
			replicas = append(replicas, Replica{Node: node, InSync: true})
		}
		inventory.AddRegion(t, replicas)
		tally.Add(t)
	}
	if c.ProtectionError == nil {
		c.Protection = tally.Summary()
	}
	return Check(&c.Facts, waivers)
}

func TestItemsAndPlans(t *testing.T) {
	const day = 24 * time.Hour
	for name, test := range map[string]struct {
		change func(*cluster)
		waive  []string
		// states has the items that have not passed, and plan the planned changes.
		states, plan, command string
	}{
		"ready": {change: func(*cluster) {}},
		"defaults": {
			change: (*cluster).useDefaults, states: "replicas=open min-in-sync-replicas=open",
			plan: "replicas/add-replicas min-in-sync-replicas/configure", command: "metactl table set-replicas c.s.t 3 --wait",
		},
		"defaults on two datanodes": {
			change: func(c *cluster) { c.useDefaults(); c.nodes = c.nodes[:2] }, states: "replicas=open min-in-sync-replicas=open",
		},
		"waived replicas hold the minimum back": {change: (*cluster).useDefaults, waive: []string{"replicas"}, states: "replicas=waived min-in-sync-replicas=open"},
		"waived minimum": {
			change: (*cluster).useDefaults, waive: []string{"min-in-sync-replicas"},
			states: "replicas=open min-in-sync-replicas=waived", plan: "replicas/add-replicas",
		},
		"a replica is down": {
			change: func(c *cluster) {
				c.addNode("a")
				c.Config.MinInSyncReplicas = nil
				c.nodes[0].State = metasrvpb.NodeState_NODE_STATE_DOWN
			},
			states: "replicas=open min-in-sync-replicas=open",
		},
		"a drained datanode": {change: func(c *cluster) { c.nodes[0].Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINING }, states: "replicas=open"},
		"a higher replication factor stays": {
			change: func(c *cluster) { c.tables[0].nodes = []uint64{1, 2}; c.tables[0].factor = 5 },
			states: "replicas=open", command: "metactl table set-replicas c.s.t 5 --wait",
		},
		"a minimum of three needs four replicas": {
			change: func(c *cluster) { c.addNode("d"); c.tables[0].minimum = 3 },
			states: "replicas=open", plan: "replicas/add-replicas", command: "metactl table set-replicas c.s.t 4 --wait",
		},
		"own minimum of one": {
			change: func(c *cluster) {
				c.tables[0] = table{name: "a b", nodes: []uint64{1, 2, 3}, minimum: 1, ownMinimum: true}
			},
			states: "min-in-sync-replicas=open", plan: "min-in-sync-replicas/reset-minimums", command: "metactl table alter 'c.s.a b' --min-in-sync-replicas default",
		},
		"a datanode without the ability": {change: func(c *cluster) { c.nodes[0].Info.Abilities = nil }, states: "min-in-sync-replicas=open"},
		"a group": {
			change: func(c *cluster) { c.useDefaults(); c.addNode("a"); c.nodes[0].Info.Group = "g" }, states: "replicas=open min-in-sync-replicas=open",
		},
		"shared store": {
			change: func(c *cluster) {
				c.useDefaults()
				for _, n := range c.nodes {
					n.Info.SharedStoreId = 1
				}
			},
			states: "replicas=not-applicable min-in-sync-replicas=not-applicable",
		},
		"two replicas in a zone": {change: func(c *cluster) { c.addNode("a"); c.tables[0].nodes = []uint64{1, 2, 4} }, states: "zones=open"},
		"two zones":              {change: func(c *cluster) { c.nodes[2].Info.Labels["zone"] = "a" }, states: "zones=open"},
		"two zones with four replicas": {change: func(c *cluster) {
			c.nodes[2].Info.Labels["zone"] = "a"
			c.addNode("b")
			c.tables[0].nodes = []uint64{1, 2, 3, 4}
		}},
		"a datanode without a zone": {change: func(c *cluster) { c.addNode("") }, states: "zones=open"},
		"two voters in a zone":      {change: func(c *cluster) { c.Members[1].Setup.Zone = "a" }, states: "zones=open"},
		"a silent member": {
			change: func(c *cluster) { c.Members[1] = Member{Member: c.Members[1].Member, Error: errors.New("refused")} },
			states: "zones=unknown metadata-backups=unknown cluster-id=unknown tls=unknown roles=unknown",
		},
		"an older member": {
			change: func(c *cluster) { c.Members[1].Setup = nil; c.Config.StateQuotaBytes = nil },
			states: "quota=open zones=unknown metadata-backups=unknown cluster-id=unknown", command: "metactl config set state-quota SIZE",
		},
		"an old cluster version": {
			change: func(c *cluster) { c.ClusterVersion = 3; c.Config = nil; c.tables[0].backupAge = 3 * day },
			states: "drop-retention=open quota=open min-in-sync-replicas=open eligible-leader-replicas=open row-backups=unknown",
		},
		"unreadable tables": {
			change: func(c *cluster) { c.useDefaults(); c.ProtectionError = errors.New("timeout") },
			states: "replicas=unknown min-in-sync-replicas=open zones=unknown row-backups=unknown",
		},
		"a quota beyond the memory": {
			change: func(c *cluster) { c.Members[2].Setup.MemoryLimitBytes = 1 << 28 },
			states: "quota=open", plan: "quota/configure", command: "metactl config set state-quota 64MiB",
		},
		"a quota would refuse writes":  {change: func(c *cluster) { c.Config.StateQuotaBytes = nil; c.StateBytes = 1 << 28 }, states: "quota=open"},
		"a follower without backups":   {change: func(c *cluster) { c.Members[2].Setup.SavesBackups = false }, states: "metadata-backups=open"},
		"a failed backup":              {change: func(c *cluster) { c.Backups.LastError = "full" }, states: "metadata-backups=open"},
		"no backup yet":                {change: func(c *cluster) { c.Backups.Backups = nil }, states: "metadata-backups=open"},
		"a reader":                     {change: func(c *cluster) { c.Backups = nil }, states: "metadata-backups=unknown"},
		"an old backup of rows":        {change: func(c *cluster) { c.tables[0].backupAge = 3 * day }, states: "row-backups=open"},
		"weekly backups of rows":       {change: func(c *cluster) { c.tables[0].backupAge = 3 * day; c.tables[0].interval = 7 * day }},
		"datanodes that offer none":    {change: func(c *cluster) { c.tables[0].backupAge = 3 * day; c.BackupOffers = nil }, states: "row-backups=not-applicable"},
		"no expected cluster id":       {change: func(c *cluster) { c.Members[0].Setup.ExpectedClusterId = 0 }, states: "cluster-id=open"},
		"plaintext is allowed":         {change: func(c *cluster) { c.Members[0].Security.AllowPlaintext = true }, states: "tls=open"},
		"a raft port without a CA":     {change: func(c *cluster) { c.Members[0].Security.PeerCertificates = false }, states: "tls=open"},
		"authentication is optional":   {change: optionalAuth, states: "roles=open", plan: "roles/require-auth"},
		"a member without --auth":      {change: func(c *cluster) { optionalAuth(c); c.Members[0].Security.Auth = false }, states: "roles=open"},
		"an operator can't require it": {change: func(c *cluster) { optionalAuth(c); c.Role = metasrvpb.Role_ROLE_OPERATOR }, states: "roles=open"},
	} {
		t.Run(name, func(t *testing.T) {
			c := readyCluster()
			test.change(c)
			report := c.check(test.waive...)
			var states, plan, commands []string
			for _, item := range report.Items {
				if item.State != Passed {
					states = append(states, item.Name+"="+string(item.State))
				}
				for _, f := range item.Findings {
					if f.State.IsLeft() && len(f.Steps) == 0 {
						t.Errorf("%q has no step", f.Text)
					}
					for _, step := range f.Steps {
						commands = append(commands, step.Command)
					}
				}
			}
			for _, change := range report.Plan() {
				plan = append(plan, change.Item+"/"+string(change.Action))
			}
			if got := strings.Join(states, " "); got != test.states {
				t.Errorf("the states are %q, want %q", got, test.states)
			}
			if got := strings.Join(plan, " "); got != test.plan {
				t.Errorf("the plan is %q, want %q", got, test.plan)
			}
			if test.command != "" && !slices.Contains(commands, test.command) {
				t.Errorf("the commands %q lack %q", commands, test.command)
			}
			if left := strings.Contains(test.states, "=open") || strings.Contains(test.states, "=unknown"); report.Ready == left {
				t.Errorf("ready is %v", report.Ready)
			}
		})
	}
}

func optionalAuth(c *cluster) {
	for _, m := range c.Members {
		m.Security.AuthRequired = false
	}
}

func TestMinimumWaitsForTheReplicas(t *testing.T) {
	c := readyCluster()
	c.useDefaults()
	minimum := c.check().Plan()[1]
	if next := c.check().Next(minimum); next != nil {
		t.Errorf("with two replicas, the next change is %q", next.Description)
	}
	c.tables[0].nodes = []uint64{1, 2, 3}
	if next := c.check().Next(minimum); next == nil {
		t.Error("with three replicas, the minimum still waits")
	}
}

func TestSummaryOfManyTablesIsSmall(t *testing.T) {
	c := readyCluster()
	c.tables = nil
	for i := range 100_000 {
		c.tables = append(c.tables, table{name: fmt.Sprint(i), nodes: []uint64{1, 2}, backupAge: 100 * time.Hour})
	}
	got := c.check().Plan()[0].Description
	if want := "100000 tables: c.s.0, c.s.1, c.s.2, c.s.3, c.s.4 and 99995 more"; !strings.HasSuffix(got, want) {
		t.Errorf("the change is %q, want it to end with %q", got, want)
	}
	if size := proto.Size(c.Protection); size > 500 {
		t.Errorf("the summary has %d bytes", size)
	}
}

func TestManualListsTheItemsInTheirOrder(t *testing.T) {
	page, err := os.ReadFile("../../docs/production.md")
	if err != nil {
		t.Fatal(err)
	}
	rest := string(page)
	for _, name := range Names() {
		var found bool
		if _, rest, found = strings.Cut(rest, "\n| `"+name+"` |"); !found {
			t.Fatalf("docs/production.md lacks a row for %s, after those of the earlier items", name)
		}
	}
}
