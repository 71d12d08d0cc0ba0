package main

import (
	"context"
	"fmt"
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

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	"github.com/metasrv/metasrv/internal/suite"
	"github.com/metasrv/metasrv/internal/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// podNames gives local processes the raft addresses and labels that they would have in pods.
type podNames struct{ metasrvpb.ClusterClient }

func (p podNames) ListMembers(ctx context.Context, r *metasrvpb.ListMembersRequest, _ ...grpc.CallOption) (*metasrvpb.ListMembersResponse, error) {
	list, err := p.ClusterClient.ListMembers(ctx, r)
	for _, m := range list.GetMembers() {
		m.RaftAddr = m.Id + ".x-members.ns.svc:3003"
	}
	return list, err
}

func (p podNames) ListNodes(ctx context.Context, r *metasrvpb.ListNodesRequest, _ ...grpc.CallOption) (*metasrvpb.ListNodesResponse, error) {
	list, err := p.ClusterClient.ListNodes(ctx, r)
	for _, n := range list.GetNodes() {
		n.Info.Labels = map[string]string{metasrv.NodeNameLabel: podName(datanodeSet, int(n.Peer.Id-metasrv.FirstAssignedNodeID))}
	}
	return list, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// localKubelet returns the endpoints of three members, and a function that runs k's pods as
// processes.
func localKubelet(t *testing.T, k *fakeKubernetes) (endpoints []string, sync func()) {
	bin, err := suite.Programs("metasrv", "kv")
	must(t, err)
	addrs, err := ports.ReserveAddrs(9)
	must(t, err)
	endpoints, raft, nodes := addrs[:3], addrs[3:6], addrs[6:]
	dir, processes := t.TempDir(), map[string]*proc.Process{}
	start := func(set string, i int, pod *corev1.Pod) {
		if processes[pod.Name] != nil {
			return
		}
		id, data := fmt.Sprint(metasrv.FirstAssignedNodeID+i), filepath.Join(dir, pod.Name)
		cmd := exec.Command(filepath.Join(bin, "kv"), "-id", id, "-addr", nodes[i], "-dir", data, "-metasrv", endpoints[0], "serve")
		if set == memberSet {
			cmd = exec.Command(filepath.Join(bin, "metasrv"), "server", "--member-id", pod.Name, "--data-dir", data,
				"--grpc-addr", endpoints[i], "--raft-addr", raft[i], "--http-addr", "127.0.0.1:0",
				"--initial-cluster-state", "new", "--initial-cluster", fmt.Sprintf("x-0=%s,x-1=%s,x-2=%s", raft[0], raft[1], raft[2]))
		}
		processes[pod.Name], err = proc.Start(cmd, proc.Config{Dir: dir, Name: pod.Name})
		must(t, err)
		t.Cleanup(processes[pod.Name].Kill)
		k.setRunning(pod, true)
	}
	return endpoints, func() {
		k.reconcile(start)
		for name, process := range processes {
			if k.pods[name] == nil {
				process.Stop() // a removed member has exited already
				delete(processes, name)
			}
		}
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
	k := newFakeKubernetes()
	endpoints, sync := localKubelet(t, k)
	k.scale(memberSet, 3)
	sync()
	runUntil := func(flags, status string) {
		cfg, err := parseFlags(strings.Fields(requiredFlags+flags), io.Discard)
		must(t, err)
		cfg.endpoints = endpoints
		c := &controller{cfg: cfg, kube: k, now: func() time.Time { return k.now }, log: slog.New(slog.NewTextHandler(t.Output(), nil))}
		c.failures = map[string]failure{}
		c.dial = func(ctx context.Context) (metasrvClient, error) {
			api, err := dialer{cfg: cfg}.dial(ctx)
			api.ClusterClient = podNames{api.ClusterClient}
			return api, err
		}
		testwait.Poller{Timeout: 3 * time.Minute, Interval: 50 * time.Millisecond}.Until(t, flags, func() bool {
			sync()
			settled, err := c.round(t.Context())
			must(t, err)
			return settled == (status == statusReady) && strings.Contains(k.status.Data[datanodesKey], status)
		})
	}
	settle := func(flags string) { runUntil(flags, statusReady) }
	settle("--datanodes 3 --min-datanodes 2 --max-datanodes 4 --state-quota 512Mi --drop-retention 168h --min-in-sync-replicas 2")
	k.terminate(k.pods["x-2"])
	sync()
	awaitSilentMember(t, endpoints[0])
	awaitSilentMember(t, endpoints[1]) // one of the two is a follower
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
	runUntil("--datanodes 1 --members 1", "can't be moved")
	settle("--datanodes 2 --members 1")

	api, err := dialer{cfg: config{endpoints: endpoints}}.dial(ctx)
	must(t, err)
	defer api.Close()
	o, err := (&controller{cfg: config{name: memberSet, hasDatanodes: true}, kube: k, now: time.Now}).observeKubernetes(ctx)
	must(t, err)
	must(t, o.observeMetasrv(ctx, api))
	c := o.cluster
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
