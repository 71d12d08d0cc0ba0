package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/replicatedtest"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/production"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// emptyMachine is a database without rows.
type emptyMachine struct{}

func (emptyMachine) Apply(string, []byte) ([]byte, error) { return nil, nil }
func (emptyMachine) Query(string, []byte) ([]byte, error) { return nil, nil }
func (emptyMachine) Snapshot(io.Writer) error             { return nil }
func (emptyMachine) Restore(io.Reader) error              { return nil }

var emptyProgram = replicatedtest.Machine("v1", func(datanode.ReplicaInfo) emptyMachine { return emptyMachine{} })

// operator runs metactl with the flags of one cluster.
type operator struct {
	t     *testing.T
	flags []string
}

func (o operator) run(wantCode int, args ...string) string {
	o.t.Helper()
	out, says, code := runApp(o.t, slices.Concat(o.flags, args)...)
	if code != wantCode {
		o.t.Fatalf("metactl %s exits with %d, want %d:\n%s%s", strings.Join(args, " "), code, wantCode, out, says)
	}
	return out + says
}

// states returns the states of the items, as "name=state".
func (o operator) states() (states []string) {
	o.t.Helper()
	out, says, _ := runApp(o.t, append([]string{"production", "check", "-o", "json"}, o.flags...)...)
	var report production.Report
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		o.t.Fatalf("%v: %s%s", err, out, says)
	}
	for _, item := range report.Items {
		states = append(states, item.Name+"="+string(item.State))
	}
	return states
}

func (o operator) awaitStates(want ...string) {
	o.t.Helper()
	testwait.Poller{Timeout: time.Minute, Interval: 50 * time.Millisecond}.Until(o.t, fmt.Sprint(want), func() bool {
		got := o.states()
		return !slices.ContainsFunc(want, func(state string) bool { return !slices.Contains(got, state) })
	})
}

// startDefaultCluster starts datanodes of the kit, and creates a table with two replicas.
func startDefaultCluster(t *testing.T, program replicatedtest.Program, table string) (*replicatedtest.Cluster, operator) {
	c := replicatedtest.NewEmptyCluster(t)
	o := operator{t, []string{"--endpoints", c.MetasrvAddr}}
	// This waits for the cluster version, from which registrations keep their abilities.
	o.run(0, "production", "apply", "--dry-run")
	c.Start(program, 1, 2)
	if err := c.Client.CreateTable(t.Context(), frontend.KeyValueTable(table, 2, 2)); err != nil {
		t.Fatal(err)
	}
	c.AwaitInSync()
	return c, o
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	rest := text
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("%q is missing or out of order in:\n%s", part, text)
		}
	}
}

func TestProductionApply(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	c, o := startDefaultCluster(t, emptyProgram, "fruit")
	wantText(t, o.run(failure.ExitUsage, "production", "check", "--waive", "zone"), `there is no item "zone"`, "zones")
	wantText(t, o.run(failure.ExitUsage, "production", "apply"), "1. set drop-retention to 24h", "add --yes")
	o.run(0, "production", "apply", "--dry-run")
	o.awaitStates("drop-retention=open")

	// With two datanodes, a minimum would stop the writes whenever one of them stops.
	wantText(t, o.run(0, "production", "apply", "--yes", "--waive", "quota"), "done: set drop-retention", "3 replicas need as many datanodes, but only 2")
	o.awaitStates("drop-retention=passed", "quota=open", "replicas=open", "min-in-sync-replicas=open", "eligible-leader-replicas=passed")

	c.Start(emptyProgram, 3)
	c.CreateTable("own", 1)
	o.run(0, "table", "alter", "own", "--min-in-sync-replicas", "1")
	wantText(t, o.run(0, "production", "apply", "--yes"),
		"done: set state-quota", "done: add replicas", "done: set min-in-sync-replicas to 2", "done: replace the minimum of 1", "not ready for production")
	wantText(t, o.run(0, "production", "apply"), "no change")
	const rest = "zones,metadata-backups,row-backups,cluster-id,tls"
	o.run(failure.ExitDegraded, "production", "check", "--waive", rest)
	wantText(t, o.run(0, "production", "check", "--waive", rest, "--waive", "roles"), "waived", "ready for production, with 6 items waived")
}

// Each printed command passes through a shell, succeeds, and removes its finding where it can.
func TestProductionCommandsCanBePasted(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	program := emptyProgram.WithConfig(func(cfg *replicated.Config) { cfg.Labels = map[string]string{"zone": cfg.Dir} })
	c, o := startDefaultCluster(t, program, "it's $HOME")
	c.Start(program, 3)
	fill := strings.NewReplacer("LOCATION", t.TempDir(), "NAME", "ann")
	certificates := t.TempDir()
	printed := o.run(failure.ExitDegraded, "production", "check")
	for _, line := range regexp.MustCompile(`(?m)^    metactl (.*)`).FindAllStringSubmatch(printed, -1) {
		words, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+fill.Replace(line[1])).Output()
		if err != nil {
			t.Fatalf("%s: %v", line[0], err)
		}
		switch args := strings.Split(strings.TrimSpace(string(words)), "\n"); {
		case args[0] == "cert":
			o.run(0, append(args, "--dir", certificates)...)
		case args[1] == "ok-to-stop": // the only member can't stop
			o.run(failure.ExitDegraded, args...)
		default:
			o.run(0, args...)
		}
	}
	o.awaitStates("drop-retention=passed", "quota=passed", "replicas=passed", "min-in-sync-replicas=passed", "row-backups=passed")
}

func TestProductionNeedsNoBackupsThatAreNotOffered(t *testing.T) {
	t.Parallel()
	member, err := startMember(t)
	if err != nil {
		t.Fatal(err)
	}
	// The fake datanode advertises the port 10,000 + id. The server there has no services.
	id := uint64(netip.MustParseAddrPort(ctltest.Serve(t, func(*grpc.Server) {})).Port()) - 10_000
	nodes := map[uint64]*clienttest.Datanode{id: clienttest.StartDatanode(t, member.client, id)}
	if _, err := clienttest.CreateTable(t.Context(), member.client, nodes, clienttest.HashTable("t", 1, 1)); err != nil {
		t.Fatal(err)
	}
	operator{t, []string{"--endpoints", member.addr}}.awaitStates("row-backups=not-applicable")
}

// The members tell their own flags, to metactl and to the console of a follower.
func TestProductionAsksEachMember(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	addrs, err := ports.ReserveAddrs(3)
	if err != nil {
		t.Fatal(err)
	}
	secret := strings.Repeat("x", 32)
	bootstrap := filepath.Join(t.TempDir(), "bootstrap")
	if err := os.WriteFile(bootstrap, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	backups := t.TempDir()
	var members []*server.Server
	for i, addr := range addrs {
		cfg := membertest.SocketConfig(t)
		cfg.NodeID = fmt.Sprintf("m%d", i+1)
		cfg.RaftAddr = addr
		cfg.Zone = cfg.NodeID
		cfg.MinFreeDisk = 0
		cfg.Auth = true
		cfg.BootstrapTokenFile = bootstrap
		cfg.Backups.To = backups
		cfg.InitialClusterState = raftfsm.ClusterNew
		cfg.InitialCluster = []raftfsm.Server{{ID: "m1", RaftAddr: addrs[0]}, {ID: "m2", RaftAddr: addrs[1]}, {ID: "m3", RaftAddr: addrs[2]}}
		members = append(members, membertest.Open(t, cfg))
	}
	for _, m := range members {
		if err := m.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	admin := operator{t, []string{"--endpoints", members[0].GRPCAddr(), "--token-file", bootstrap}}
	admin.awaitStates("metadata-backups=passed", "cluster-id=open", "roles=open")
	wantText(t, admin.run(0, "production", "apply", "--yes"), "done: require authentication")
	admin.awaitStates("roles=passed")

	token, _, _ := runApp(t, append([]string{"token", "create", "--role", "reader", "--name", "wall"}, admin.flags...)...)
	token = strings.TrimSpace(token)
	operator{t, []string{"--endpoints", members[0].GRPCAddr(), "--token", token}}.awaitStates("metadata-backups=unknown", "roles=passed")
	for _, m := range members {
		wantText(t, awaitPage(t, "http://"+m.HTTPAddr()+"/ui/production", token),
			`metadata-backups <span class="state unknown">`, "without --expect-cluster-id", "3 members: m1, m2, m3", `roles <span class="state passed">`)
	}

	if err := members[2].Close(); err != nil {
		t.Fatal(err)
	}
	admin.awaitStates("metadata-backups=unknown", "roles=unknown")
}

// awaitPage loads a page again while the console gives up on the cluster, as on a busy machine.
func awaitPage(t *testing.T, url, token string) (page string) {
	t.Helper()
	testwait.Poller{Timeout: time.Minute, Interval: 100 * time.Millisecond}.Until(t, "the cluster responds to the console", func() bool {
		page = getPage(t, url, token)
		return !strings.Contains(page, "The cluster has not responded within")
	})
	return page
}

func getPage(t *testing.T, url, token string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	request.Close = true
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
