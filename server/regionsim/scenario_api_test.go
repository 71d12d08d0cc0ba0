package regionsim

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// api returns a client of the metasrv leader.
func (c *scenario) api() metasrvpb.ClusterClient {
	leader, _ := c.leader()
	return metasrvpb.NewClusterClient(c.conns[leader.record.GetGrpcAddr()])
}

func (c *scenario) region(id uint64) *metasrvpb.RegionInfo {
	c.t.Helper()
	return must(c.api().GetRegion(c.ctx, &metasrvpb.GetRegionRequest{RegionId: id}))(c).GetRegion()
}

// layout has the ids of the nodes of a region. inSync includes the leader.
type layout struct {
	leader         uint64
	inSync, others []uint64
}

func layoutOf(region *metasrvpb.RegionInfo) layout {
	var l layout
	for _, r := range region.GetReplicas() {
		node := r.GetPeer().GetId()
		if r.GetInSync() {
			l.inSync = append(l.inSync, node)
		} else {
			l.others = append(l.others, node)
		}
		if r.GetRole() == leaderRole {
			l.leader = node
		}
	}
	slices.Sort(l.inSync)
	slices.Sort(l.others)
	return l
}

func (c *scenario) layout(region uint64) layout {
	c.t.Helper()
	return layoutOf(c.region(region))
}

// wantLayout checks that a region is led by the first node, and has only in-sync replicas, on
// exactly these nodes.
func (c *scenario) wantLayout(region uint64, nodes ...*datanode) {
	c.t.Helper()
	var want []uint64
	for _, n := range nodes {
		want = append(want, n.id)
	}
	if got := c.layout(region); got.leader != want[0] || !slices.Equal(got.inSync, slices.Sorted(slices.Values(want))) || len(got.others) > 0 {
		c.t.Errorf("region %d is %+v, want leader %d and in sync %v", region, got, want[0], want)
	}
}

func (c *scenario) leaderOf(region uint64) *datanode {
	c.t.Helper()
	return c.node(c.layout(region).leader)
}

// roles returns the node that leads a region, the nodes with its other replicas, and the nodes
// without a replica.
func (c *scenario) roles(region uint64) (leader *datanode, followers, free []*datanode) {
	c.t.Helper()
	l := c.layout(region)
	for _, n := range c.nodes {
		switch {
		case n.id == l.leader:
			leader = n
		case slices.Contains(l.inSync, n.id) || slices.Contains(l.others, n.id):
			followers = append(followers, n)
		default:
			free = append(free, n)
		}
	}
	return leader, followers, free
}

func (c *scenario) inSync(region uint64, n *datanode) bool {
	c.t.Helper()
	return slices.Contains(c.layout(region).inSync, n.id)
}

// ledBy returns how many of the regions each node leads.
func (c *scenario) ledBy(regions []uint64) map[uint64]int {
	c.t.Helper()
	led := map[uint64]int{}
	for _, r := range must(c.api().ListRegions(c.ctx, &metasrvpb.ListRegionsRequest{}))(c).GetRegions() {
		if slices.Contains(regions, r.GetRegionId()) {
			led[layoutOf(r).leader]++
		}
	}
	return led
}

// awaitLeases waits until the leader of each region has a lease.
func (c *scenario) awaitLeases(regions ...uint64) {
	c.t.Helper()
	c.eventually("each region is led under a lease", func() bool {
		return !slices.ContainsFunc(regions, func(region uint64) bool {
			leader := c.layout(region).leader
			return leader == 0 || !c.node(leader).hasLease(region)
		})
	})
}

// awaitWrites waits until each region has acknowledged another write, and has a lease.
func (c *scenario) awaitWrites(regions ...uint64) {
	c.t.Helper()
	for _, region := range regions {
		c.eventually("the region has a lease", func() bool {
			return slices.ContainsFunc(c.nodes, func(n *datanode) bool { return n.hasLease(region) })
		})
		c.awaitAnyWrites(region)
	}
}

// awaitAnyWrites also counts writes without a lease.
func (c *scenario) awaitAnyWrites(regions ...uint64) {
	c.t.Helper()
	for _, region := range regions {
		before := c.writes(region)
		c.eventually("the region is written", func() bool { return c.writes(region) > before })
	}
}

// regionProblems returns the problems of all regions, as ListRegions shows them.
func (c *scenario) regionProblems() string {
	c.t.Helper()
	var lines []string
	for _, r := range must(c.api().ListRegions(c.ctx, &metasrvpb.ListRegionsRequest{OnlyProblems: true}))(c).GetRegions() {
		if r.GetProblem() == "" {
			c.t.Errorf("region %d is listed without a problem", r.GetRegionId())
		}
		lines = append(lines, r.GetProblem())
	}
	return strings.Join(lines, "\n")
}

// awaitProblem waits until the problems of the regions contain all parts.
func (c *scenario) awaitProblem(parts ...string) {
	c.t.Helper()
	c.eventually("a problem says: "+strings.Join(parts, " … "), func() bool { return contains(c.regionProblems(), parts...) })
}

// status returns what metasrv knows of a datanode.
func (c *scenario) status(n *datanode) *metasrvpb.Node {
	c.t.Helper()
	return must(c.api().GetNode(c.ctx, &metasrvpb.GetNodeRequest{NodeId: n.id}))(c).GetNode()
}

// bringDown kills datanodes, and waits until they count as down.
func (c *scenario) bringDown(nodes ...*datanode) {
	c.t.Helper()
	for _, n := range nodes {
		n.kill()
	}
	for _, n := range nodes {
		c.eventually("the node is down", func() bool { return c.status(n).GetState() == metasrvpb.NodeState_NODE_STATE_DOWN })
	}
}

func (c *scenario) stats() *metasrvpb.StatsResponse {
	c.t.Helper()
	return must(c.api().Stats(c.ctx, &metasrvpb.StatsRequest{}))(c)
}

func (c *scenario) configure(change *metasrvpb.ConfigureRequest) {
	c.t.Helper()
	must(c.api().Configure(c.ctx, change))(c)
}

func (c *scenario) config() *metasrvpb.GetConfigResponse {
	c.t.Helper()
	return must(c.api().GetConfig(c.ctx, &metasrvpb.GetConfigRequest{}))(c)
}

const (
	done      = metasrvpb.ProcedureState_PROCEDURE_STATE_DONE
	cancelled = metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED
)

// start starts a procedure, and returns its id.
func (c *scenario) start(request *metasrvpb.StartProcedureRequest) uint64 {
	c.t.Helper()
	if name := request.GetTruncateTable().GetTableName(); name != nil {
		c.requestDeletion(c.idOf(name.TableName), detachedTruncationTime)
	}
	return must(c.api().StartProcedure(c.ctx, request))(c).GetProcedure().GetProcedureId()
}

// run runs a procedure, which must succeed.
func (c *scenario) run(request *metasrvpb.StartProcedureRequest) *metasrvpb.Procedure {
	c.t.Helper()
	return c.wantEndState(c.start(request), done)
}

// wantRefused checks that a procedure is refused for a reason, and returns the message.
func (c *scenario) wantRefused(request *metasrvpb.StartProcedureRequest, want refusal) string {
	c.t.Helper()
	_, err := c.api().StartProcedure(c.ctx, request)
	if got := refusalOf(err); got != want {
		c.t.Errorf("%v: refused with %+v (%v), want %+v", request, got, err, want)
	}
	return status.Convert(err).Message()
}

func (c *scenario) procedure(id uint64) *metasrvpb.Procedure {
	c.t.Helper()
	return must(c.api().GetProcedure(c.ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id}))(c).GetProcedure()
}

func (c *scenario) procedures(request *metasrvpb.ListProceduresRequest) []*metasrvpb.Procedure {
	c.t.Helper()
	return must(c.api().ListProcedures(c.ctx, request))(c).GetProcedures()
}

// parts returns the parts of a procedure, including ended ones.
func (c *scenario) parts(id uint64) []*metasrvpb.Procedure {
	c.t.Helper()
	return c.procedures(&metasrvpb.ListProceduresRequest{ParentId: id, Ended: true})
}

// awaitEnd waits until a procedure has ended.
func (c *scenario) awaitEnd(id uint64) (p *metasrvpb.Procedure) {
	c.t.Helper()
	c.eventually("the procedure ends", func() bool {
		p = c.procedure(id)
		return p.GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING && p.GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
	})
	return p
}

// wantEndState waits until a procedure has ended, and checks its state.
func (c *scenario) wantEndState(id uint64, want metasrvpb.ProcedureState) *metasrvpb.Procedure {
	c.t.Helper()
	p := c.awaitEnd(id)
	if p.GetState() != want {
		c.t.Fatalf("the procedure ended as %v, want %s", p, want)
	}
	return p
}

// awaitBlocked waits until a procedure says that it waits for something that contains all parts.
func (c *scenario) awaitBlocked(id uint64, parts ...string) {
	c.t.Helper()
	c.eventually("the procedure waits for: "+strings.Join(parts, " … "), func() bool { return contains(c.procedure(id).GetWaitingFor(), parts...) })
}

// cancel cancels a procedure, and returns the refusal, if any.
func (c *scenario) cancel(id uint64) refusal {
	_, err := c.api().CancelProcedure(c.ctx, &metasrvpb.CancelProcedureRequest{ProcedureId: id, Reason: "never mind"})
	return refusalOf(err)
}

// refusal has the parts of an error that a client acts on. The zero value means no error.
type refusal struct {
	code          codes.Code
	reason, field string
}

func precondition(reason string) refusal {
	return refusal{code: codes.FailedPrecondition, reason: reason}
}
func notFound(reason string) refusal { return refusal{code: codes.NotFound, reason: reason} }
func invalid(field string) refusal   { return refusal{codes.InvalidArgument, "INVALID_ARGUMENT", field} }

func refusalOf(err error) refusal {
	r := refusal{code: status.Code(err)}
	for _, detail := range status.Convert(err).Details() {
		switch d := detail.(type) {
		case *errdetails.ErrorInfo:
			r.reason = d.GetReason()
		case *errdetails.BadRequest:
			r.field = d.GetFieldViolations()[0].GetField()
		}
	}
	return r
}

// get returns the status code and the body of an HTTP path of the metasrv leader.
func (c *scenario) get(path string) (int, []byte) {
	c.t.Helper()
	code, body, err := c.fetch(path)
	return code, must(body, err)(c)
}

// fetch is like get, but returns an error if the metasrv leader doesn't respond.
func (c *cluster) fetch(path string) (int, []byte, error) {
	client := &http.Client{Timeout: waitLimit, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return c.net.Host(operatorHost).Dial(ctx, addr)
		},
	}}
	leader, _ := c.leader()
	resp, err := client.Get("http://" + leader.record.GetHttpAddr() + path)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}

// healthStatus returns the health of the cluster.
func (c *scenario) healthStatus() (v health.Status) {
	c.t.Helper()
	code, body := c.get("/v1/health")
	if err := json.Unmarshal(body, &v); err != nil || (code == http.StatusOK) == (v.State == health.Unavailable) {
		c.t.Fatalf("/v1/health: %d, %s, %v", code, body, err)
	}
	return v
}

// metricsHave waits until /metrics has all of the lines.
func (c *scenario) metricsHave(lines ...string) {
	c.t.Helper()
	c.eventually("/metrics has: "+strings.Join(lines, ", "), func() bool {
		_, body := c.get("/metrics")
		return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(string(body), "\n"+line+"\n") })
	})
}
