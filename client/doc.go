// Package client is the library with which frontends, datanodes and tools use a metasrv cluster.
// To build a database, begin with the packages client/datanode and client/frontend.
//
// # Calls
//
// Create a Client with the addresses of some members. At least one of them must be reachable when a
// call is made:
//
//	c, err := client.New(client.Config{Endpoints: []string{"10.0.0.1:3002", "10.0.0.2:3002"}})
//	defer c.Close()
//	response, err := c.Router().Route(ctx, &metasrvpb.RouteRequest{TableNames: names})
//
// The stubs of a Client send calls to the metasrv leader. Other members redirect the client to the
// leader. The client retries a call after lost connections, timeouts, elections and overload. It
// stops when the call succeeds, is permanently refused, or its context ends. If the context has no
// deadline, the timeout is Config.CallTimeout. Requests whose header asks for a stale read go to
// the members in turn.
//
// # Members
//
// One configured endpoint that responds is enough to begin. After the first response, the client
// asks for the list of members. It refreshes the list about every 30 s, after failed calls, and
// when a response signals a change. So even an idle client survives a rolling replacement of all
// members. It never forgets the configured endpoints.
//
// A discovered address may be unreachable: it may belong to a container, lie behind NAT, or have
// been given to another cluster. The client probes a discovered address in the background before
// calls use it, as long as another member responds. Members behind NAT are therefore reached only
// at their configured endpoints, so configure an endpoint for each of them, or one TCP load
// balancer.
//
// If a call to the metasrv leader takes over 250 ms, the client probes that member. While the probe
// gets no response, the client asks the other members who leads. The call moves as soon as another
// member has become the leader, so a vanished machine costs little more than the election. A slow
// call keeps its time. All calls share these requests, about ten a second at most.
//
// After a member has been silent, the client probes all other members at once, and prefers those
// that respond. So a silent zone with several members costs a call only one timeout.
// [Client.CheckWatches] moves watches away from a silent member.
//
// If a connection leads to the wrong member, the client resolves the host name again and redials.
// If the leader's own address is unreachable, it redials a load balancer until it reaches the
// leader.
//
// A client belongs to the cluster that responded first. It rejects responses from other clusters
// and asks other members. If every configured endpoint belongs to another cluster and no member of
// the first cluster responds, calls fail with metasrv.ErrClusterMismatch. Create a new client to
// use the other cluster.
//
// The client keeps the discovered members in memory only, because persisting them would mask an
// outdated configuration. Update Endpoints after members were replaced, or configure a DNS name
// that always resolves to the current members.
//
// The client connects to the members directly and ignores HTTPS_PROXY. To change that, set
// grpc.WithContextDialer in Config.DialOptions.
//
// # Writes
//
// A write is executed at most once, even if the client sends it several times. For this, the client
// gives each write a request id of its session. It opens the session with the first write and
// closes it in Close. If the caller sets header.request_id, the client uses that id.
//
// Store.Put, BatchPut and BatchDelete are repeated without a request id if they don't ask for
// previous pairs, because repeating them changes nothing. See Once for the exception. The client
// never modifies the caller's messages.
//
// # Errors
//
// Errors are of type *Error. Compare them with the errors of the root package:
//
//	switch {
//	case errors.Is(err, metasrv.ErrTableNotFound): // refused; the cluster is fine
//	case errors.Is(err, metasrv.ErrOutcomeUnknown): // a write that may have been executed
//	case errors.Is(err, context.DeadlineExceeded): // no member could respond in time
//	}
//
// If a call was tried more than once, its error has the last response of each member.
// status.FromError returns the gRPC status with its details.
//
// # Streams
//
// The client opens a watch at the metasrv leader. It tries other members until the first response
// arrives. After that, an error ends the watch, and the caller resumes from the last revision that
// it has seen. A member ends its watches after 10 s without contact to the metasrv leader.
// WatchStore, WatchCatalog, WatchNodes and RouteCache.Run resume at another member by themselves.
//
// # Locks and elections
//
// A Holder is a lock session, like an etcd lease. It renews itself in the background until it is
// closed:
//
//	h, err := c.OpenHolder(ctx, client.HolderConfig{TTL: 10 * time.Second, Name: "compactor"})
//	defer h.Close(ctx)
//	l, err := h.Lock(ctx, "compaction/cpu") // waits for its turn
//	… use l.FencingToken() with whatever the lock guards; stop when <-l.Lost()
//
// Holder.Campaign makes the holder a candidate in an election. ObserveElection reports the elected
// candidate.
//
// # Nodes
//
// A HeartbeatTask keeps a datanode registered. It sends heartbeats with the node's reports to the
// metasrv leader, and passes instructions to the node. It runs until its context ends or metasrv
// refuses the node for good, for example because another process has taken the node's id.
//
// After a restore of metasrv, the task registers the node again. Set HeartbeatConfig.Describe, and
// store the table's definition with each replica. This lets metasrv recover tables that were
// created after the backup.
//
// A UnitCounter counts what a datanode reads, writes and computes. Heartbeats report the counts,
// which metasrv uses for load balancing:
//
//	units := &client.UnitCounter{} // also set it as HeartbeatConfig.Units
//	replica := units.Replica(regionID, replicaID)
//	replica.Wrote(len(rows))
//	replica.Read(len(response))
//	err := replica.Query(func() error { return execute(query) })
//
// # Frontends
//
// A RouteCache caches the routes of tables. SplitInsert splits a batch of rows by region.
// PlanSelect chooses the regions and the datanodes that a query needs. A ReadPolicy can also prefer
// the datanodes of a zone. Package client/query reads them, with hedging. It also runs aggregates
// and limits on the datanodes, and merges their results.
//
// An address in a route may have been reassigned to another datanode, even in another cluster. So
// attach an Addressee to each datanode connection, and let datanodes reject misdirected requests:
//
//	to := client.Addressee{Cluster: c.ClusterID, Node: nodeID}
//	conn, err := grpc.NewClient(addr, credentials, to.DialOption())
//	...
//	err = conn.Invoke(ctx, method, request, response)
//	c.ReportWrongNode(nodeID, addr, err) // also dial again if IsWrongNode(err)
//
//	own := client.Addressee{Cluster: task.ClusterID, Node: ownID}
//	server := grpc.NewServer(own.ServerOptions()...)
//
// # Encrypted connections
//
// Config.TLS holds the paths of the members' CA certificate and of the client's key pair:
//
//	TLS: client.TLSFiles{TrustedCA: "ca.crt", Cert: "frontend.crt", Key: "frontend.key"}
//
// # Traces
//
// If the process has a tracer provider of OpenTelemetry, each call and each of its attempts gets a
// span, and the members continue the trace. There is no setting:
//
//	otel.SetTracerProvider(provider)
//
// # Servers
//
// While calls are in progress, the client sends a keepalive ping every 10 s on each connection.
// Servers must permit this with a keepalive.EnforcementPolicy whose MinTime is 10 s or less.
package client
