package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// greptimeClient is a client of the GreptimeDB protocol. It knows only the addresses of the
// members.
type greptimeClient struct {
	t       *testing.T
	message func(name string) *dynamicpb.Message
	members []*grpc.ClientConn
	next    int
}

func newGreptimeClient(t *testing.T, addrs ...string) *greptimeClient {
	t.Helper()
	c := &greptimeClient{t: t, message: greptimeTypes(t)}
	for _, addr := range addrs {
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		c.members = append(c.members, conn)
	}
	return c
}

// call sends a request in prototext to the next running member. The response must not have an error
// in its header.
func (c *greptimeClient) call(method, text string, args ...any) fields {
	c.t.Helper()
	_, rpc, _ := strings.Cut(method, "/")
	request, resp := c.request(rpc+"Request", text, args...), c.message(rpc+"Response")
	if resp == nil { // the response of Create is a RouteResponse
		resp = c.message("RouteResponse")
	}
	var err error
	for range c.members {
		member := c.members[c.next%len(c.members)]
		c.next++
		if err = member.Invoke(timeout(c.t), "/greptime.v1.meta."+method, request, resp); status.Code(err) != codes.Unavailable {
			break
		}
	}
	if e := (fields{resp}).get("header.error"); err != nil || e.Message().IsValid() {
		c.t.Fatalf("%s %v: %v, %v", method, request, e, err)
	}
	return fields{resp}
}

// request returns a message with the header that GreptimeDB clients send.
func (c *greptimeClient) request(name, text string, args ...any) *dynamicpb.Message {
	c.t.Helper()
	m := c.message(name)
	if err := prototext.Unmarshal(fmt.Appendf(nil, "header { protocol_version: 1 cluster_id: 1000 member_id: 7 } "+text, args...), m); err != nil {
		c.t.Fatalf("%s: %v", name, err)
	}
	return m
}

// fields reads the fields of a received message.
type fields struct{ protoreflect.Message }

// get returns a field by its path, such as header.error.code.
func (f fields) get(path string) protoreflect.Value {
	name, rest, more := strings.Cut(path, ".")
	v := f.Get(f.Descriptor().Fields().ByName(protoreflect.Name(name)))
	if more {
		return fields{v.Message()}.get(rest)
	}
	return v
}

// list returns the messages of a repeated field.
func (f fields) list(path string) []fields {
	var all []fields
	for l, i := f.get(path).List(), 0; i < l.Len(); i++ {
		all = append(all, fields{l.Get(i).Message()})
	}
	return all
}

// greptimeDatanode is a datanode of the GreptimeDB protocol. It stores rows under the GreptimeDB
// names of its regions.
type greptimeDatanode struct {
	*greptimeClient
	id   uint64
	addr string

	beats uint64

	mu   sync.Mutex
	rows map[string][]string
}

func (c *greptimeClient) startDatanode(id uint64) *greptimeDatanode {
	d := &greptimeDatanode{greptimeClient: c, id: id, rows: map[string][]string{}}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		row, _ := io.ReadAll(r.Body) // a truncated row is found missing at the end of the test
		d.mu.Lock()
		defer d.mu.Unlock()
		d.rows[r.URL.Path] = append(d.rows[r.URL.Path], string(row))
	}))
	c.t.Cleanup(server.Close)
	d.addr = server.Listener.Addr().String()
	return d
}

// leader returns a connection to the metasrv leader.
func (c *greptimeClient) leader() *grpc.ClientConn {
	c.t.Helper()
	var leader *grpc.ClientConn
	eventually(c.t, "a member names the metasrv leader", func() bool {
		addr := c.call("Heartbeat/AskLeader", "").get("leader.addr").String()
		at := slices.IndexFunc(c.members, func(m *grpc.ClientConn) bool { return m.Target() == addr })
		if at >= 0 {
			leader = c.members[at]
		}
		return at >= 0
	})
	return leader
}

// heartbeats opens a heartbeat stream to the metasrv leader. As GreptimeDB datanodes do, it first
// sends a header alone, and then a heartbeat. Each call of beat sends another heartbeat. Real
// GreptimeDB datanodes send one every 5 s.
func (d *greptimeDatanode) heartbeats() (beat func()) {
	d.t.Helper()
	stream, err := d.leader().NewStream(d.t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/greptime.v1.meta.Heartbeat/Heartbeat")
	if err != nil {
		d.t.Fatal(err)
	}
	exchange := func(text string, args ...any) {
		d.t.Helper()
		resp := d.message("HeartbeatResponse")
		if err := stream.SendMsg(d.request("HeartbeatRequest", text, args...)); err != nil {
			d.t.Fatal(err)
		}
		if err := stream.RecvMsg(resp); err != nil || (fields{resp}).get("header.error").Message().IsValid() {
			d.t.Fatalf("the response to a heartbeat of node %d: %v, %v", d.id, resp, err)
		}
	}
	exchange("")
	beat = func() {
		d.t.Helper()
		d.beats++
		exchange(`peer { id: %d addr: %q } is_leader: true report_interval { start_timestamp_millis: %d end_timestamp_millis: %d }
			node_stat { cpu_usage: 0.5 } region_stats { region_id: 0 table_name { %s } approximate_rows: 1 }`,
			d.id, d.addr, 5000*d.beats, 5000*(d.beats+1), metricsTable)
	}
	beat()
	return beat
}

// insert writes a row as a GreptimeDB frontend does. It asks any member for the route, and sends
// the row to the leader of the key's region.
func (c *greptimeClient) insert(table, key string) {
	c.t.Helper()
	routes := c.call("Router/Route", "table_names { %s }", table)
	if len(routes.list("table_routes")) != 1 {
		c.t.Fatalf("the route of %s: %v", table, routes)
	}
	route, peers := routes.list("table_routes")[0], routes.list("peers")
	for _, r := range route.list("region_routes") {
		if bound := string(r.get("region.partition.value_list").List().Get(0).Bytes()); bound != "MAX" && key >= bound {
			continue
		}
		addr := peers[r.get("leader_peer_index").Uint()].get("addr")
		url := fmt.Sprintf("http://%s/%s/%d", addr, route.get("table.table_name.table_name"), r.get("region.id").Uint())
		resp, err := http.Post(url, "text/plain", strings.NewReader(key))
		if err != nil {
			c.t.Fatal(err)
		}
		_ = resp.Body.Close()
		return
	}
	c.t.Fatalf("no region of %s takes %q: %v", table, key, route)
}

// startThree starts a cluster of three members. Nodes count as silent after a short time.
func startThree(t *testing.T, change ...func(*Config)) []*Server {
	t.Helper()
	var initial []raftfsm.Server
	for i := range 3 {
		initial = append(initial, raftfsm.Server{ID: fmt.Sprintf("m%d", i+1), RaftAddr: freeAddr(t)})
	}
	var members []*Server
	for _, f := range initial {
		cfg := testConfig(t)
		cfg.NodeID, cfg.RaftAddr, cfg.InitialCluster, cfg.InitialClusterState = f.ID, f.RaftAddr, initial, raftfsm.ClusterNew
		cfg.HeartbeatInterval, cfg.SuspectAfter, cfg.DownAfter, cfg.SuspectPhi = 50*time.Millisecond, 100*time.Millisecond, 200*time.Millisecond, 0
		cfg.Timing = cfg.Timing.WithElection(2 * time.Second) // GreptimeDB clients get no retries here, so a busy machine must depose no leader
		for _, c := range change {
			c(&cfg)
		}
		members = append(members, startNamed(t, cfg))
	}
	for _, m := range members {
		if err := m.WaitReady(timeout(t)); err != nil {
			t.Fatal(err)
		}
	}
	return members
}

const metricsTable = `catalog_name: "greptime" schema_name: "monitoring" table_name: "metrics"`

// A database that knows only the GreptimeDB protocol must be able to register datanodes, create a
// table and write rows. It must still work after the metasrv leader has changed.
func TestDatabaseOfTheGreptimeProtocol(t *testing.T) {
	t.Parallel()
	members := startThree(t)
	var addrs []string
	for _, m := range members {
		addrs = append(addrs, m.GRPCAddr())
	}
	c := newGreptimeClient(t, addrs...)
	nodes := []*greptimeDatanode{c.startDatanode(1), c.startDatanode(2)}
	for _, n := range nodes {
		n.heartbeats()
	}
	// GreptimeDB datanodes send a heartbeat every 5 s. They must still be live when a node of
	// metasrv.v1 would be down.
	ours := testMemberServer{conn: c.leader()}
	ours.addDatanode(t, 3)
	eventually(t, "node 3 is down", func() bool { return ours.nodeState(t, 3) == metasrvpb.NodeState_NODE_STATE_DOWN })
	for _, n := range nodes {
		if state := ours.nodeState(t, n.id); state != metasrvpb.NodeState_NODE_STATE_LIVE {
			t.Errorf("node %d is %s between two heartbeats", n.id, state)
		}
	}

	// GreptimeDB frontends store catalogs and schemas as keys.
	for _, key := range []string{"__c-greptime", "__s-greptime-monitoring"} {
		if !c.call("Store/CompareAndPut", `key: %q value: "{}"`, key).get("success").Bool() {
			t.Errorf("key %s is not stored", key)
		}
		again := c.call("Store/CompareAndPut", `key: %q value: "new"`, key)
		if again.get("success").Bool() || string(again.get("prev_kv.value").Bytes()) != "{}" {
			t.Errorf("key %s is stored again: %v", key, again)
		}
	}
	if stored := c.call("Store/Range", `key: "__" range_end: "__z"`).list("kvs"); len(stored) != 2 {
		t.Errorf("%d keys are stored, want 2", len(stored))
	}
	const partitions = `partitions { column_list: "host" value_list: "m" } partitions { column_list: "host" value_list: "MAX" }`
	c.call("Router/Create", `table_name { %s } table_info: "columns" `+partitions, metricsTable)
	c.insert(metricsTable, "alpha")
	c.insert(metricsTable, "zeta")

	at := slices.IndexFunc(members, func(m *Server) bool { return m.GRPCAddr() == ours.conn.Target() })
	if err := members[at].Close(); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		n.heartbeats()()
	}
	c.insert(metricsTable, "beta")
	c.call("Router/Create", `table_name { catalog_name: "greptime" schema_name: "monitoring" table_name: "more" } `+partitions)

	rows := map[string][]string{}
	for _, n := range nodes {
		n.mu.Lock()
		for region, of := range n.rows {
			rows[region] = append(rows[region], of...)
		}
		n.mu.Unlock()
	}
	if want := map[string][]string{"/metrics/0": {"alpha", "beta"}, "/metrics/1": {"zeta"}}; !reflect.DeepEqual(rows, want) {
		t.Errorf("the datanodes have the rows %v, want %v", rows, want)
	}
}

func (m *testMemberServer) nodeState(t *testing.T, id uint64) metasrvpb.NodeState {
	t.Helper()
	resp, err := m.cluster().ListNodes(timeout(t), &metasrvpb.ListNodesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range resp.GetNodes() {
		if n.GetPeer().GetId() == id {
			return n.GetState()
		}
	}
	return metasrvpb.NodeState_NODE_STATE_UNSPECIFIED
}
