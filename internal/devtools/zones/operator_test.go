package zones

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/localcluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// setupTimeout limits the waits whose time is not under test.
	setupTimeout = 90 * time.Second
	pollInterval = 200 * time.Millisecond
	// callTimeout limits a question to a member that may be unreachable.
	callTimeout = time.Second
)

// await calls check until it returns nil. It ends the test after the timeout, or if a process
// exits.
func (c *cluster) await(what string, timeout time.Duration, check func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	for {
		c.must(c.checkRunning())
		err := check(ctx)
		if err == nil {
			return
		}
		time.Sleep(pollInterval)
		if ctx.Err() != nil {
			c.t.Fatalf("not within %s: %s: %v", timeout, what, err)
		}
	}
}

// checkBound logs a measured time, and fails the test if the time exceeds the bound.
func (c *cluster) checkBound(what string, took, bound time.Duration) {
	c.t.Helper()
	c.logf("MEASURED %s: %s (bound %s)", what, took.Round(10*time.Millisecond), bound)
	if took > bound {
		c.t.Errorf("%s exceeds its bound", what)
	}
}

// result is the end of a command. The output has both streams.
type result struct {
	output   string
	exitCode int
}

func runToEnd(host *hosts.Host, cmd *exec.Cmd) result {
	var output strings.Builder
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := host.Start(cmd); err != nil {
		return result{output: err.Error(), exitCode: -1}
	}
	kill := time.AfterFunc(setupTimeout, func() { _ = cmd.Process.Kill() })
	defer kill.Stop()
	_ = cmd.Wait() // the exit code has the result
	return result{output: output.String(), exitCode: cmd.ProcessState.ExitCode()}
}

func (c *cluster) mustRun(host *hosts.Host, cmd *exec.Cmd) {
	c.t.Helper()
	if r := runToEnd(host, cmd); r.exitCode != 0 {
		c.t.Fatalf("%s has the exit code %d: %s", cmd, r.exitCode, r.output)
	}
}

// metactl runs metactl on the operator's host.
func (c *cluster) metactl(args ...string) result {
	flags := append(c.certificateFlags(c.operator), "--endpoints", strings.Join(c.endpoints(), ","))
	return runToEnd(c.operator, exec.Command(program("metactl"), append(flags, args...)...))
}

// verdict is the health in the JSON of metactl status.
type verdict struct {
	State             string
	Problems, Notices []string
	Details           []problem
}

type problem struct {
	Kind     string
	Subjects []subject
}

type subject struct{ Kind, ID string }

// has reports whether a problem or a notice of the kind names the subject.
func (v verdict) has(kind string, s subject) bool {
	return slices.ContainsFunc(v.Details, func(p problem) bool { return p.Kind == kind && slices.Contains(p.Subjects, s) })
}

func (c *cluster) status() (verdict, error) {
	r := c.metactl("status", "-o", "json", "--timeout", "2s")
	var status struct{ Health verdict }
	if err := json.NewDecoder(strings.NewReader(r.output)).Decode(&status); err != nil {
		return verdict{}, fmt.Errorf("metactl status: %w: %s", err, r.output)
	}
	return status.Health, nil
}

func (c *cluster) awaitHealthy() {
	c.t.Helper()
	c.await("the cluster is healthy", setupTimeout, func(context.Context) error {
		if r := c.metactl("status"); r.exitCode != 0 {
			return errors.New(r.output)
		}
		return nil
	})
}

// isReady reports whether /readyz of a member responds with 200.
func (c *cluster) isReady(m *member) bool {
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+m.HTTP+"/readyz", nil)
	c.must(err)
	response, err := c.httpClient(c.operator).Do(request)
	c.must(err)
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func (c *cluster) statusOf(ctx context.Context, m *member) (*metasrvpb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c.api.ClusterOf(m.GRPC).Status(ctx, &metasrvpb.StatusRequest{})
}

// leadership is a metasrv leader that is ready, with its term.
type leadership struct {
	id   string
	term uint64
}

// awaitLeader waits until one of the members leads.
func (c *cluster) awaitLeader(timeout time.Duration, among ...*member) (*member, leadership) {
	c.t.Helper()
	terms := make([]uint64, len(among))
	i, err := localcluster.AwaitLeader(c.t.Context(), among, timeout, func(ctx context.Context, m *member) bool {
		status, err := c.statusOf(ctx, m)
		if err != nil || !status.GetLeaderReady() {
			time.Sleep(pollInterval / 2)
			return false
		}
		terms[slices.Index(among, m)] = status.GetTerm()
		return true
	})
	if err != nil {
		var ids []string
		for _, m := range among {
			ids = append(ids, m.ID)
		}
		c.t.Fatalf("among %v: %v", ids, err)
	}
	return among[i], leadership{id: among[i].ID, term: terms[i]}
}

// checkStillLeads fails the test if there was an election since the leadership began.
func (c *cluster) checkStillLeads(before leadership, among ...*member) {
	c.t.Helper()
	if _, now := c.awaitLeader(setupTimeout, among...); now != before {
		c.t.Errorf("%s has led in term %d, and now %s leads in term %d", before.id, before.term, now.id, now.term)
	}
}

func (c *cluster) moveLeadership(to *member) {
	c.t.Helper()
	c.await(to.ID+" leads", setupTimeout, func(ctx context.Context) error {
		if status, err := c.statusOf(ctx, to); err != nil || status.GetLeaderReady() {
			return err
		}
		_, err := c.api.Maintenance().TransferLeadership(ctx, &metasrvpb.TransferLeadershipRequest{Id: to.ID})
		return errors.Join(errors.New("it is not ready"), err)
	})
}

func (c *cluster) eventsSince(start time.Time, kind string) []*metasrvpb.Event {
	c.t.Helper()
	response, err := c.api.Cluster().ListEvents(c.t.Context(), &metasrvpb.ListEventsRequest{SinceMs: start.UnixMilli(), Kind: kind})
	c.must(err)
	return response.GetEvents()
}

func (c *cluster) listRegions() []*metasrvpb.RegionInfo {
	c.t.Helper()
	response, err := c.api.ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
	c.must(err)
	return response.GetRegions()
}

func (c *cluster) awaitInSync() {
	c.t.Helper()
	c.await("all replicas are in sync", setupTimeout, func(context.Context) error { return kitcluster.CheckRegions(c.listRegions(), 3) })
}

// leaderOf returns the id of the datanode that leads a region, or 0.
func leaderOf(region *metasrvpb.RegionInfo) uint64 {
	for _, replica := range region.GetReplicas() {
		if replica.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			return replica.GetPeer().GetId()
		}
	}
	return 0
}

// ensureRegionLeader moves a leader to a datanode that leads no region.
func (c *cluster) ensureRegionLeader(node uint64) {
	c.t.Helper()
	c.await(fmt.Sprint("datanode ", node, " leads a region"), setupTimeout, func(context.Context) error {
		regions := c.listRegions()
		if slices.ContainsFunc(regions, func(r *metasrvpb.RegionInfo) bool { return leaderOf(r) == node }) {
			return nil
		}
		isOnNode := func(r *metasrvpb.Replica) bool { return r.GetPeer().GetId() == node }
		i := slices.IndexFunc(regions, func(r *metasrvpb.RegionInfo) bool { return slices.ContainsFunc(r.GetReplicas(), isOnNode) })
		if i < 0 {
			return errors.New("it has no replica")
		}
		region := metasrv.RegionID(regions[i].GetRegionId())
		return errors.New(c.metactl("region", "transfer-leader", region.String(), "--to", fmt.Sprint(node), "--wait").output)
	})
	c.awaitInSync()
}
