// Package client is the library with which frontends, datanodes and tools use a metasrv cluster.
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
// The stubs of a Client send calls to the metasrv leader. Every other member names the metasrv
// leader, so the client finds it by asking any member. The client retries a call after lost
// connections, timeouts, elections and overload. It stops when the call succeeds, is permanently
// refused, or its context ends. If the context has no deadline, the timeout is Config.CallTimeout.
// Requests whose header asks for a stale read go to the members in turn.
//
// # Members
//
// One configured endpoint that responds is enough to begin. After the first response, the client
// asks for the list of members. It repeats this as soon as a response announces a change, about
// every 30 s, and while it searches for a member that responds. So it follows members that are
// replaced one by one, even while the program makes no calls. It never forgets the configured
// endpoints.
//
// A learned address may be useless: it may belong to a container, lie behind NAT, or have been
// given to another cluster. The client tests a learned address in the background before calls use
// it, as long as another member responds. Members behind NAT are therefore reached only at their
// configured endpoints, so configure an endpoint for each of them, or one TCP load balancer.
//
// The client replaces a connection that leads to the wrong member, which resolves the host name
// again. If it can't reach the address of the metasrv leader, it dials a load balancer again until
// the leader responds there.
//
// A client belongs to the cluster that responded first. It rejects responses from other clusters
// and asks other members. If every configured endpoint belongs to another cluster and no member of
// the first cluster responds, calls fail with metasrv.ErrClusterMismatch. Create a new client to
// use the other cluster.
//
// The client keeps the learned members in memory only. A file would hide that the configuration is
// out of date. Update Endpoints after members were replaced, or configure a DNS name that always
// resolves to the current members.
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
// A Holder claims locks and renews itself in the background until it is closed:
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
// store the table's definition with each replica. Then tables that were created after the backup
// come back.
//
// A UnitCounter counts what a datanode reads, writes and computes. Heartbeats report it, and
// metasrv moves regions by it:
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
// PlanSelect chooses the regions and the datanodes that a query needs.
//
// Another datanode may have got the address in a route, even one of another cluster. So name the
// Addressee on each connection to a datanode, and let datanodes refuse requests for others:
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
// Config.TLS names the CA of the members, and the certificate of the client:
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
