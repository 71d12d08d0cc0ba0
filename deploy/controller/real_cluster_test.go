package main

import (
	"context"
	"io"
	"log/slog"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// podNames gives local processes the raft addresses that they would have in pods.
type podNames struct{ metasrvpb.ClusterClient }

func (p podNames) ListMembers(ctx context.Context, r *metasrvpb.ListMembersRequest, _ ...grpc.CallOption) (*metasrvpb.ListMembersResponse, error) {
	list, err := p.ClusterClient.ListMembers(ctx, r)
	for _, m := range list.GetMembers() {
		m.RaftAddr = m.Id + ".x-members.ns.svc:3003"
	}
	return list, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// realCluster runs the pods of a fakeKubernetes as processes. Each claim is a folder.
type realCluster struct {
	*fakeKubernetes
	t                      *testing.T
	bin, dir               string
	endpoints, raft, nodes []string
	processes              map[string]*proc.Process
	// advisor, if set, stands in for the scheduler, which takes an hour to advise a replacement.
	advisor *fakeMetasrv
}

func newRealCluster(t *testing.T) *realCluster {
	bin, err := suite.Programs("metasrv", "kv")
	must(t, err)
	addrs, err := ports.ReserveAddrs(6 + maxPods)
	must(t, err)
	k := &realCluster{
		fakeKubernetes: newFakeKubernetes(), t: t, bin: bin, dir: t.TempDir(),
		endpoints: addrs[:3], raft: addrs[3:6], nodes: addrs[6:], processes: map[string]*proc.Process{},
	}
	k.scale(memberSet, 3)
	k.sync()
	return k
}

func (k *realCluster) start(set string, i int, pod *corev1.Pod) {
	if k.processes[pod.Name] != nil {
		return
	}
	data := filepath.Join(k.dir, string(k.claims[pod.Name].UID))
	cmd := exec.Command(filepath.Join(k.bin, "kv"), "-id", "auto", "-name", pod.Name, "-addr", k.nodes[i], "-dir", data, "-metasrv", k.endpoints[0], "serve")
	if set == memberSet {
		m := localcluster.Member{ID: pod.Name, Dir: data, GRPC: k.endpoints[i], Raft: k.raft[i], HTTP: "127.0.0.1:0"}
		cmd = m.Command(filepath.Join(k.bin, "metasrv"), []string{"x-0=" + k.raft[0], "x-1=" + k.raft[1], "x-2=" + k.raft[2]})
	}
	process, err := proc.Start(cmd, proc.Config{Dir: k.dir, Name: pod.Name})
	must(k.t, err)
	k.t.Cleanup(process.Kill)
	k.processes[pod.Name] = process
	k.setRunning(pod, true)
}

func (k *realCluster) sync() {
	k.reconcile(k.start)
	for name, process := range k.processes {
		if k.pods[name] == nil {
			process.Stop() // a removed member or node has exited already
			delete(k.processes, name)
		}
	}
}

func (k *realCluster) controller(flags string) *controller {
	cfg, err := parseFlags(strings.Fields(requiredFlags+flags), io.Discard)
	must(k.t, err)
	cfg.endpoints = k.endpoints
	c := newController(cfg, k, dialer{cfg: cfg}, slog.New(slog.NewTextHandler(k.t.Output(), nil)))
	c.started = time.Time{}
	c.now = func() time.Time { return k.now }
	c.probe = func(ctx context.Context, addr string) error {
		if !slices.Contains(k.endpoints, addr) { // the name of a pod, which no DNS has
			return nil
		}
		return dialer{cfg: cfg}.probe(ctx, addr)
	}
	c.dial = func(ctx context.Context) (metasrvClient, error) {
		api, err := dialer{cfg: cfg}.dial(ctx)
		api.ClusterClient = podNames{api.ClusterClient}
		if k.advisor != nil {
			api.SchedulerClient = metasrvpb.NewSchedulerClient(k.advisor)
		}
		return api, err
	}
	return c
}

// runUntil runs a controller until the status of the datanodes contains status.
func (k *realCluster) runUntil(flags, status string) {
	c := k.controller(flags)
	testwait.Poller{Timeout: 3 * time.Minute, Interval: 50 * time.Millisecond}.Until(k.t, flags, func() bool {
		k.sync()
		settled, err := c.round(k.t.Context())
		must(k.t, err)
		return settled == (status == statusReady) && strings.Contains(k.status.Data[datanodesKey], status)
	})
}

func (k *realCluster) observe() *snapshot {
	c := k.controller("--datanodes 1")
	api, err := c.dial(k.t.Context())
	must(k.t, err)
	defer api.Close()
	o, err := c.observeKubernetes(k.t.Context())
	must(k.t, err)
	must(k.t, o.observeMetasrv(k.t.Context(), api))
	return o
}

// replaceFirstDatanode follows advice to replace the datanode of the first pod.
func (k *realCluster) replaceFirstDatanode(flags string) {
	old := k.observe().datanodes.slots[0]
	d := &metasrvpb.Decision{DecisionId: 1, Kind: kindReplace, State: admitted, FromNodeId: old.nodes[0].Peer.Id}
	k.advisor = installed(k.t).fakeMetasrv
	k.advisor.decisions = []*metasrvpb.Decision{d}
	k.runUntil(flags, statusReady)
	k.advisor = nil
	if p := k.observe().datanodes.slots[0]; d.State != done || p.claim.UID == old.claim.UID || p.nodes[0].Peer.Id == d.FromNodeId {
		k.t.Fatalf("the decision is %v; the pod has the claim %s and the nodes %v", d.State, p.claim.UID, p.nodes)
	}
}

// awaitSilentMember waits until a new client of endpoint sees that a member is silent.
func awaitSilentMember(t *testing.T, endpoint string) {
	testwait.Poller{Timeout: time.Minute, Interval: 50 * time.Millisecond}.Until(t, "a member is silent", func() bool {
		api, err := dialer{cfg: config{endpoints: []string{endpoint}}}.dial(t.Context())
		must(t, err)
		defer api.Close()
		list, _ := listMembersAtLeader(t.Context(), api)
		return slices.ContainsFunc(list.GetMembers(), func(m *metasrvpb.Member) bool { return !responds(m) })
	})
}

func TestControllerWithRealCluster(t *testing.T) {
	suite.E2E(t)
	k := newRealCluster(t)
	endpoints := k.endpoints
	settle := func(flags string) { k.runUntil(flags, statusReady) }
	settle("--datanodes 3 --min-datanodes 2 --max-datanodes 4 --state-quota 512Mi --drop-retention 168h --min-in-sync-replicas 2")
	k.terminate(k.pods["x-2"])
	k.sync()
	awaitSilentMember(t, endpoints[0])
	awaitSilentMember(t, endpoints[1]) // one of the two is a follower
	stopped, cancelProbe := context.WithTimeout(t.Context(), time.Second)
	defer cancelProbe()
	if k.controller("").probe(stopped, endpoints[2]) == nil {
		t.Error("the probe of a stopped member has passed")
	}
	settle("--datanodes 3 --min-in-sync-replicas 1")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	db, err := replicated.NewClient(client.Config{Endpoints: endpoints})
	must(t, err)
	defer db.Close()
	must(t, db.CreateTable(ctx, frontend.KeyValueTable("t", 3, 2)))
	_, err = db.Write(ctx, "t", "key", []byte("value"))
	must(t, err)

	k.sets[memberSet].Status.UpdateRevision, k.sets[datanodeSet].Status.UpdateRevision = "v2", "v2"
	settle("--datanodes 3")
	settle("--datanodes 2 --members 1")
	k.runUntil("--datanodes 1 --members 1", "can't be moved")
	settle("--datanodes 2 --members 1")
	k.replaceFirstDatanode("--datanodes 2 --members 1 --min-datanodes 2 --max-datanodes 3")

	c := k.observe().cluster
	if len(c.members) != 1 || len(c.nodes) != 2 || len(k.claims) != 3 {
		t.Errorf("%d members, %d nodes and %d claims are left", len(c.members), len(c.nodes), len(k.claims))
	}
	if c.config.GetStateQuotaBytes() != 512<<20 || c.config.GetDropRetentionMs() != 7*86_400_000 {
		t.Errorf("cluster settings: %v", c.config)
	}
	if c.capacity.Mode != modeAdvise || c.scheduler.MaxDatanodes != 0 {
		t.Errorf("scheduler settings: %v", c.scheduler)
	}
	if value, err := db.Read(ctx, "t", "key", nil); string(value) != "value" {
		t.Errorf("read %q, %v", value, err)
	}
}
