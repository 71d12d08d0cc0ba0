package datanode

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/startup"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Replica is the storage of one replica: a log of writes. Its methods must be safe for concurrent
// use. If it is an io.Closer, Node.Close closes it. If it has the method CheckFiles() error, that
// is called like DiskChecker.CheckFiles. If it has the method Size() uint64, these bytes are added
// to the size of its folder, for data in a shared engine or log. Size may run beside or after Drop.
type Replica interface {
	// LogEnd returns the last durable entry, or zero. It must not wait for the disk.
	LogEnd() Position
	// CatchUp sends durable entries that a follower lacks, or a snapshot, and returns the Ack of
	// the follower's Node.Follow. It may send only a part, and must reach the follower even if
	// nothing is missing. After a failure, it is called again.
	//
	// ctx lasts as long as f does, so give each request a timeout. Calls for one f don't overlap.
	CatchUp(ctx context.Context, f *Follower) (*Ack, error)
	// Drop closes the replica, and deletes any data outside its folder. The Node deletes the
	// folder.
	Drop() error
}

// ReplicaInfo describes the replica that Open's callback opens.
type ReplicaInfo struct {
	Region metasrv.RegionID
	ID     metasrv.ReplicaID
	Table  *metasrvpb.Table
	// Dir is a folder for the files of this replica. Its size is reported to metasrv.
	Dir string
	// New is true if the replica is being created. Otherwise missing files must be an error: an
	// empty replica could be elected.
	New bool
	// HasRole is false if the replica is opened while a split, merge or truncation prepares it.
	HasRole bool
	// Units is for load that the results of Write, Read and Follow don't count, such as CPU time.
	Units *client.ReplicaCounter
	// onDamage is a pointer, so that the type is comparable.
	onDamage *func(error)
}

// ReportDamage says that the replica's data can't be trusted. Until the process ends, the replica
// neither leads nor serves, and metasrv rebuilds it from another one. It still gets calls of
// LogEnd, and of Drop or Close. If the damage is permanent, the next open must fail.
// If err is an ENOSPC, the replica is closed and opened again instead, once the disk has space.
//
// ReportDamage doesn't block, and may be called at any time, under any lock. The first err counts.
func (i ReplicaInfo) ReportDamage(err error) {
	if i.onDamage != nil {
		(*i.onDamage)(err)
	}
}

// Config configures a Node. ID, Dir, Addr and Metasrv.Endpoints are required, unless Startup or the
// environment supplies them: see Prepare.
type Config struct {
	// ID must be unique in the cluster, and can't change for a data folder.
	ID metasrv.NodeID
	// Startup has the name and the probe address, and can let metasrv choose the ID.
	Startup startup.Options
	// Dir is the data folder. It is created if necessary.
	Dir     string
	Metasrv client.Config
	AgentConfig
	// RequireLease stops reads and writes when the lease expires. heartbeat/LEASE_FREE.md has the
	// limits without it. The datanodes of package shared always need a lease.
	RequireLease bool
	// Pinger lets metasrv replace a datanode that sends heartbeats, but is unreachable or cut off
	// from its followers. It may be nil.
	Pinger Pinger
	// MaxPrepareTime limits how long a FillPreparer keeps its sources sealed. 0: metasrv's limit.
	MaxPrepareTime time.Duration
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// RegisterFlags adds the flags -id, -dir, -addr and -metasrv, which set the required fields.
func (c *Config) RegisterFlags(flags *flag.FlagSet) {
	c.Metasrv.Endpoints = c.Startup.Endpoints("127.0.0.1:3002")
	c.ID = 0
	hasMetasrvFlag := false
	id := startup.IDFlag{ID: &c.ID, Auto: &c.Startup.AutoID, OnSet: func() {
		if !hasMetasrvFlag {
			c.Metasrv.Endpoints = c.Startup.Endpoints(c.Metasrv.Endpoints...)
		}
	}}
	flags.Var(id, "id", "`id` of the datanode, from 1, or auto for the id in its folder or from metasrv")
	flags.StringVar(&c.Dir, "dir", "", "data `folder` of the datanode")
	flags.StringVar(&c.Addr, "addr", "", "`host:port` of the datanode (default $"+startup.EnvAdvertiseAddr+")")
	flags.Func("metasrv", "`addresses` of members, with commas (default 127.0.0.1:3002; with -id auto, $"+startup.EnvEndpoints+")", func(list string) error {
		hasMetasrvFlag = true
		c.Metasrv.Endpoints = strings.Fields(strings.ReplaceAll(list, ",", " "))
		return nil
	})
}

// Validate returns metasrv.ErrInvalidArgument with the name of the first missing field.
func (c *Config) Validate() error {
	addr, err := startup.AdvertiseAddr(c.Addr)
	if err != nil {
		return err
	}
	switch _, port, err := net.SplitHostPort(addr); {
	case c.ID == 0 && !c.Startup.AutoID:
		return metasrv.InvalidArgument("id", "is missing, or 0: a datanode needs an id, a dir and an addr")
	case c.Dir == "":
		return metasrv.InvalidArgument("dir", "is missing")
	case err != nil || port == "" || port == "0":
		return metasrv.InvalidArgument("addr", "is %q, but must be the host:port that other nodes dial", c.Addr)
	}
	return c.DataVersions.validate()
}

// Node is a datanode with replicas of type R. It keeps their roles, epochs and table definitions in
// its data folder. It is safe for concurrent use.
type Node[R Replica] struct {
	client  *client.Client
	store   *folderStore[R]
	agent   *Agent
	manager *Manager
	limiter *client.TableLimiter
	// stopProbe is a pointer, so that the type is comparable.
	stopProbe *func()
}

// Open locks the data folder, and calls open for each replica, also for later ones. A replica that
// can't be opened is not served, and metasrv replaces it. The caller must close the Node.
//
// With Startup.AutoID, a new folder waits for its id from metasrv, or for SIGINT or SIGTERM.
func Open[R Replica](cfg Config, open func(ReplicaInfo) (R, error)) (*Node[R], error) {
	return OpenShared(cfg, nil, open)
}

// SharedOpener opens files that all replicas of a Node share, in its locked folder.
type SharedOpener func(*Folder) (io.Closer, error)

// OpenShared is like Open for replicas that share one log. shared runs before the replicas are
// opened, and its result is closed after them. The Node doesn't limit concurrent writes, so that
// they can share a sync. Their callbacks must not compute for long, and the log must call
// Folder.CheckFiles after each sync.
func OpenShared[R Replica](cfg Config, shared SharedOpener, open func(ReplicaInfo) (R, error)) (n *Node[R], err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	ctx, release := context.Background(), func() {}
	if cfg.ID == 0 {
		ctx, release = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	}
	stopProbe, err := cfg.Prepare(ctx)
	if release(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			stopProbe()
		}
	}()
	logger := cmp.Or(cfg.Logger, slog.Default())
	cfg.Metasrv.Logger, cfg.Units = cmp.Or(cfg.Metasrv.Logger, logger), cmp.Or(cfg.Units, &client.UnitCounter{})
	cfg.Logger, n = logger.With("node_id", cfg.ID), &Node[R]{stopProbe: &stopProbe, limiter: cfg.Units.EnforceLimits()}
	if n.client, err = client.New(cfg.Metasrv); err != nil {
		return nil, err
	}
	if n.store, err = openFolderStore(cfg, shared, open); err != nil {
		return nil, errors.Join(err, n.client.Close())
	}
	n.agent = NewAgent(n.client, n.store.Folder, cfg.AgentConfig)
	n.manager = NewManager(ManagerConfig{
		Self: n.Self(), Store: n.store, Heartbeats: n.agent.Heartbeats, Leases: n.agent.Leases,
		RequireLease: cfg.RequireLease, Pinger: cfg.Pinger, MaxPrepareTime: cfg.MaxPrepareTime, Seals: n.store.Folder, Logger: cfg.Logger,
	})
	if shared != nil {
		n.manager.leaderSlots, n.manager.followerSlots = nil, nil
	}
	n.store.manager.Store(n.manager)
	return n, nil
}

// Run connects the node with metasrv. When ctx is done, it hands the node's regions over, and
// returns nil. Keep serving requests until then. After an error, the process should end.
func (n *Node[R]) Run(ctx context.Context) error {
	n.manager.spawn(func() { n.store.measureSizes(n.manager.ctx) })
	n.manager.spawn(func() { n.store.upgradeRecords(n.manager.ctx, n.manager) })
	return n.agent.Run(ctx, n.manager)
}

// Close closes the replicas, and unlocks the data folder. Call it after Run and all requests.
func (n *Node[R]) Close() error {
	defer (*n.stopProbe)()
	n.manager.Close()
	return errors.Join(n.store.close(), n.client.Close())
}

// Self identifies the node and its cluster.
func (n *Node[R]) Self() client.Addressee {
	return client.Addressee{Cluster: n.store.ClusterID, Node: n.store.Node()}
}

// Client returns the node's client of metasrv.
func (n *Node[R]) Client() *client.Client { return n.client }

// CopyLimiter returns the rate limit that metasrv sets for filling learners. See Progress.Backlog.
func (n *Node[R]) CopyLimiter() *client.CopyLimiter { return n.agent.Heartbeats.CopyLimiter() }

// DataVersion returns the data version with which the node's region leaders may log writes.
func (n *Node[R]) DataVersion() uint32 { return n.agent.Heartbeats.DataVersion() }

// ExpiryTime is client.RegionKeeper.ExpiryTime for a replica whose schema has the given version.
func (n *Node[R]) ExpiryTime(region metasrv.RegionID, schemaVersion uint64) (time.Time, bool) {
	return n.agent.Leases.ExpiryTime(region, schemaVersion, time.Now())
}

// CreateReplica creates an empty replica of a new table, at the request of frontend.CreateTable.
func (n *Node[R]) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	return n.manager.CreateReplica(ctx, request)
}

// IncarnationStamp is like Manager.IncarnationStamp.
func (n *Node[R]) IncarnationStamp() *metasrvpb.IncarnationStamp { return n.manager.IncarnationStamp() }

// State returns the role and the log of the local replica of a region. Its ID is 0 without one.
func (n *Node[R]) State(region metasrv.RegionID) ReplicaState { return n.manager.state(region) }

// Lookup returns the replica that route names, whatever its epoch and role.
func (n *Node[R]) Lookup(route *Route) (r R, err error) {
	if _, err := n.manager.Lookup(route); err != nil {
		return r, err
	}
	err = n.store.use(route, func(s *storedReplica[R]) error {
		r = s.replica
		return nil
	})
	return r, err
}

// Write runs a write on the region leader. store durably appends entries of the given epoch, and
// returns their size in bytes. It may append nothing. Calls of store for one region don't overlap.
//
// Write returns nil when the write may be acknowledged. After an error, the entries may still take
// effect, so a retry must be harmless. A client.ThrottledError means that store was not called.
//
// If store finds that a retry is in the log already, and the log has no entry of the given epoch,
// it should append an entry that changes nothing. Otherwise a leader on an old disk image could
// later replace the write, and no replica would save it.
func (n *Node[R]) Write(ctx context.Context, route *Route, store func(r R, epoch uint64) (bytes int, err error)) error {
	limiter := n.limiterUnlessUnthrottled(ctx, route)
	region := metasrv.RegionID(route.GetRegionId())
	if err := admitWrite(limiter, route, 0); err != nil {
		return err
	}
	return n.manager.Write(ctx, route, func(a Append) error {
		return n.store.write(route, func(r R) (int, error) {
			bytes, err := store(r, a.Epoch)
			limiter.ChargeWrite(region, bytes)
			return bytes, err
		})
	})
}

// Read runs a linearizable read on the region leader. read returns the size of its result in bytes,
// and may run beside writes. It may use the whole local log, because Read then waits for the
// followers. Send the result only if Read returns nil. It may return a client.ThrottledError.
func (n *Node[R]) Read(ctx context.Context, route *Route, read func(r R) (bytes int, err error)) error {
	if err := admitRead(n.limiterUnlessUnthrottled(ctx, route), route); err != nil {
		return err
	}
	return n.manager.Read(ctx, route, func() error { return n.store.read(route, read) })
}

// Follow runs a request of Replica.CatchUp on the follower, unless its sender has been replaced.
// store durably stores what the leader has sent, and returns its size in bytes. Send the Ack back.
//
// The Ack names LogEnd, so the log must be a prefix of the leader's log when store returns nil:
// remove entries of earlier epochs that the leader lacks. Never remove an entry of the route's
// epoch, because requests may arrive late.
func (n *Node[R]) Follow(ctx context.Context, route *Route, store func(r R) (bytes int, err error)) (*Ack, error) {
	return n.manager.Follow(ctx, route, func() error { return n.store.write(route, store) })
}
