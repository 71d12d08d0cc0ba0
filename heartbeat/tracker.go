package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Tracker has the latest reports of all nodes, as the metasrv leader of one term received them. It
// is empty at the start of each term, and safe for concurrent use. Its methods take the time from
// the caller, who must use a monotonic clock.
//
// Tracker is a facade: each method calls the component that implements it.
type Tracker struct {
	term uint64

	// Each component may refer to the components above it. None refers to the Tracker.
	cfg         termConfig
	pauses      pauseDetector
	nodes       nodeTable
	records     recordCache
	liveness    failureDetector
	leases      leaseManager
	reconciler  reconciler
	reports     reportStore
	replicas    replicaMonitor
	load        loadMeter
	failures    failureLog
	inventories inventoryCollector
	status      statusReader
	addresses   addressBook
	registrar   registrar
	copyLimits  copyLimitStore
}

// NewTracker returns an empty tracker for a term in which this member leads since now. The lengths
// of leases in cfg must come from a state that has everything committed before the term.
func NewTracker(cfg Config, term uint64, now time.Time) (*Tracker, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	t := &Tracker{term: term, cfg: termConfig{initial: cfg, started: now}, pauses: pauseDetector{resumed: now}}
	t.cfg.current.Store(&cfg)
	t.nodes = nodeTable{cfg: &t.cfg, byID: map[metasrv.NodeID]*nodeState{}}
	t.liveness = failureDetector{cfg: &t.cfg, pauses: &t.pauses, nodes: &t.nodes}
	t.leases = leaseManager{cfg: &t.cfg, nodes: &t.nodes, liveness: &t.liveness}
	t.reconciler = reconciler{cfg: &t.cfg, records: &t.records}
	t.reports = reportStore{cfg: &t.cfg, nodes: &t.nodes, liveness: &t.liveness}
	t.replicas = replicaMonitor{cfg: &t.cfg, pauses: &t.pauses, nodes: &t.nodes, liveness: &t.liveness}
	t.load = loadMeter{nodes: &t.nodes}
	t.failures = failureLog{nodes: &t.nodes}
	t.inventories = inventoryCollector{nodes: &t.nodes, liveness: &t.liveness}
	t.status = statusReader{cfg: &t.cfg, pauses: &t.pauses, nodes: &t.nodes, records: &t.records, liveness: &t.liveness, leases: &t.leases, failures: &t.failures}
	t.addresses = addressBook{cfg: &t.cfg, nodes: &t.nodes, records: &t.records, liveness: &t.liveness}
	t.registrar = registrar{nodes: &t.nodes, records: &t.records, liveness: &t.liveness}
	t.CountIn(&Counters{})
	return t, nil
}

// CountIn sets the counters, which outlast the tracker's term. It must be called before any other
// method.
func (t *Tracker) CountIn(c *Counters) { t.reports.counters, t.reconciler.counters = c, c }

// Term returns the term of the tracker.
func (t *Tracker) Term() uint64 { return t.term }

// Config returns the current configuration.
func (t *Tracker) Config() Config { return t.cfg.Config() }

// SetLease changes the length of new leases. longest is the length of the longest lease that may
// still run, or 0 if that is lease. After SetLease has returned, every new lease has at most the
// new length. SetLease doesn't change how long the tracker waits for the leases of earlier metasrv
// leaders.
func (t *Tracker) SetLease(lease, longest time.Duration) { t.cfg.SetLease(lease, longest) }

// PredecessorsEnd returns the end of the last lease that earlier metasrv leaders may have granted.
func (t *Tracker) PredecessorsEnd() time.Time { return t.cfg.PredecessorsEnd() }

// ReportsDue returns the time by which each running node has reported to this metasrv leader, and
// has stopped writing under earlier leases of the current length.
func (t *Tracker) ReportsDue() time.Time { return t.cfg.ReportsDue() }

// Tick signals that this process is not paused. After the first call, it must be called every
// TickInterval.
func (t *Tracker) Tick() { t.pauses.Tick() }

// Failed returns the datanodes that have failed at now. Such a node has been silent for longer than
// a lease, and all its leases have ended, including those of earlier metasrv leaders. next is the
// earliest time at which another node fails if it stays silent, or the zero time.
//
// Failed includes only datanodes that have replicas or were heard in this term. It also includes
// nodes that keep no leases.
func (t *Tracker) Failed(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	return t.liveness.Failed(now)
}

// HasFailed reports whether one node has failed, as Failed defines it.
func (t *Tracker) HasFailed(node metasrv.NodeID, now time.Time) bool {
	return t.liveness.HasFailed(node, now)
}

// Silence returns how long a node has been silent, or has sent heartbeats without a report. The
// status must have been taken at now. If the node wasn't heard, its silence began with the term.
// Pauses of this process don't count.
func (t *Tracker) Silence(s NodeStatus, now time.Time) time.Duration {
	return t.liveness.Silence(s, now)
}

// Withhold keeps a region of a node out of all new leases until Release is called. It returns when
// the last lease ends that may cover the region, by this member's monotonic clock. Before that
// time, no other replica may be elected. Each call needs a Release of its own.
//
// To take a leadership away, call Withhold, wait until the returned time, and propose the election.
// Call Release when the outcome is applied on this member, or when it is certain that there is
// none.
func (t *Tracker) Withhold(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	return t.leases.Withhold(node, region)
}

// WithheldUntil returns the end of the last lease that covers a withheld region. That may be
// earlier than Withhold said, because the node may have replaced its lease by a shorter one.
func (t *Tracker) WithheldUntil(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	return t.leases.WithheldUntil(node, region)
}

// Release reverses one Withhold. Before it is called, the outcome of the election must be applied
// on this member. The region is compared with that state before the next lease.
func (t *Tracker) Release(node metasrv.NodeID, region metasrv.RegionID) {
	t.leases.Release(node, region)
}

// Withheld returns the number of withheld regions.
func (t *Tracker) Withheld() int { return t.leases.Withheld() }

// WithholdWriter keeps a node from getting the lease of a writer until ReleaseWriter is called. It
// returns the end of the last lease that the node may have. Withhold does the same for a region.
func (t *Tracker) WithholdWriter(node metasrv.NodeID) time.Time { return t.leases.WithholdWriter(node) }

// ReleaseWriter reverses one WithholdWriter. Before it is called, the outcome of the election must
// be applied on this member, because leases depend on the member's current state.
func (t *Tracker) ReleaseWriter(node metasrv.NodeID) { t.leases.ReleaseWriter(node) }

// LeaseEnd returns the end of a node's last lease, whichever regions the lease covers, by this
// member's monotonic clock. It includes leases of earlier metasrv leaders, until the node reports
// that it has replaced them.
func (t *Tracker) LeaseEnd(node metasrv.NodeID) time.Time { return t.leases.LeaseEnd(node) }

// OnlyCurrentLeases reports whether no node can hold a longer lease than the leases that are
// granted now. Then a later metasrv leader needn't wait for a longer lease.
func (t *Tracker) OnlyCurrentLeases() bool { return t.leases.OnlyCurrentLeases() }

// WaitFor returns the lease for whose end a region of a node waits, and whether there is one. A
// region waits if its node is silent, or if the region is being taken away from the node.
func (t *Tracker) WaitFor(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	return t.leases.WaitFor(node, region, now)
}

// MayWait returns the regions of a node for which WaitFor may return a lease. If silent is true,
// WaitFor may return a lease for any region of the node.
func (t *Tracker) MayWait(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	return t.leases.MayWait(node, now)
}

// LongWaits returns the leases for which metasrv waits, at most one for each node, sorted by node.
// It includes all leases of silent nodes. For regions that are being taken from live nodes, it
// includes only waits of more than DownAfter.
func (t *Tracker) LongWaits(now time.Time) []LeaseWait { return t.leases.LongWaits(now) }

// Region returns the latest report of a node about a replica, and whether there is one.
func (t *Tracker) Region(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
	return t.reports.Region(node, region, replica)
}

// AppendRegions appends the latest reports of a node to dst, sorted by region, and returns the
// result.
func (t *Tracker) AppendRegions(dst []RegionReport, node metasrv.NodeID) []RegionReport {
	return t.reports.AppendRegions(dst, node)
}

// Has reports whether the current process of a node has confirmed in this term that it has a
// replica. The process does so by a report of the replica, or by the expected digest.
func (t *Tracker) Has(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	return t.reports.Has(node, region, replica)
}

// Anomalies returns the sums over all nodes.
func (t *Tracker) Anomalies() Anomalies { return t.reports.Anomalies() }

// Absent returns the replicas that their nodes lack, although the replicas lead or are in sync in
// the state. A replica on other storage, or one that was set back, is included at once. Any other
// is included when the node has lacked it for a lease, although it was told to open it. Nodes that
// have not sent a heartbeat in this term are left out.
func (t *Tracker) Absent() []NodeAbsence { return t.replicas.Absent() }

// Unopened is like Absent, but it doesn't wait for a lease if the replica has been missing since
// the first report of the node's process.
func (t *Tracker) Unopened() []NodeAbsence { return t.replicas.Unopened() }

// Unled returns the regions that nodes are told to lead, but don't lead. Failed nodes are left out,
// because they get no instructions.
func (t *Tracker) Unled() []UnledRegion { return t.replicas.Unled() }

// HandedOver returns the regions that nodes report as led while they are being handed over.
func (t *Tracker) HandedOver() []metasrv.RegionID { return t.replicas.HandedOver() }

// TakeNodeUnits returns what each datanode has served since the last call. Datanodes without a
// report since then are left out. So is the first report of each process, because it may cover time
// before the last call.
func (t *Tracker) TakeNodeUnits() []NodeUnits { return t.load.TakeNodeUnits() }

// TakeRegionUnits appends to dst what each replica of a node has served since the last call for the
// node, sorted by region. The first report of each replica is left out. If the node has sent no
// report since the given time, it appends nothing.
func (t *Tracker) TakeRegionUnits(dst []RegionUnits, node metasrv.NodeID, since time.Time) []RegionUnits {
	return t.load.TakeRegionUnits(dst, node, since)
}

// SampleRegions returns the load of each of the regions since the last call. regions must be
// sorted. A region has no rates until its second consecutive call. SampleRegions and
// TakeRegionUnits don't affect each other.
//
// The read rate of a region is the sum over its replicas, and the write rate is their maximum.
func (t *Tracker) SampleRegions(regions []metasrv.RegionID) []RegionRates {
	return t.load.SampleRegions(regions)
}

// NoteFailure records that a node failed at an instruction, and why. Other nodes are preferred
// for some time, and then the node gets another chance. NoteFailure returns the end of that time,
// and whether the time began now.
func (t *Tracker) NoteFailure(node metasrv.NodeID, why string, now time.Time) (until time.Time, began bool) {
	return t.failures.NoteFailure(node, why, now)
}

// NoteFailedCreation records that a node failed to create a replica.
func (t *Tracker) NoteFailedCreation(node metasrv.NodeID, now time.Time) {
	t.failures.NoteFailedCreation(node, now)
}

// NoteUnreached records that a caller could not reach a node, although the node sends heartbeats.
// The record is only shown to operators. The node isn't avoided, because the caller's own network
// may be at fault.
func (t *Tracker) NoteUnreached(node metasrv.NodeID, now time.Time) {
	t.failures.NoteUnreached(node, now)
}

// NoteUnfit records that a replica was elected, but its node could not lead with it.
func (t *Tracker) NoteUnfit(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) {
	t.failures.NoteUnfit(node, replica, now)
}

// Unfit reports whether a replica failed to lead within the last minute, and has received no rows
// since. A replica fails to lead if its disk was set back. When another region leader has sent the
// missing rows, the replica can lead again.
func (t *Tracker) Unfit(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) bool {
	return t.failures.Unfit(node, replica, now)
}

// InstructionTimeout returns how long a node may take for an instruction. The base is doubled for
// each recent failure except the current one, because the node may need more time than others.
func (t *Tracker) InstructionTimeout(node metasrv.NodeID, base time.Duration, now time.Time) time.Duration {
	return t.failures.InstructionTimeout(node, base, now)
}

// Refusal returns the error with which a node last failed at an instruction for a replica, or "" if
// there is none.
func (t *Tracker) Refusal(node metasrv.NodeID, replica metasrv.ReplicaID) string {
	return t.failures.Refusal(node, replica)
}

// SettledRefusal returns the same as Refusal, but only after the node has failed more than once.
func (t *Tracker) SettledRefusal(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) string {
	return t.failures.SettledRefusal(node, region, replica)
}

// Inventory returns the tables of a node. It returns false if the node's current process has not
// listed its replicas yet.
func (t *Tracker) Inventory(node metasrv.NodeID, now time.Time) (Inventory, bool) {
	return t.inventories.Inventory(node, now)
}

// Listings returns the nodes that have listed their replicas. It omits nodes that say that their
// list is incomplete.
func (t *Tracker) Listings() map[metasrv.NodeID]Listing { return t.inventories.Listings() }

// Table returns what a process of a node has reported about a table. It returns false if the node
// has restarted since.
func (t *Tracker) Table(node metasrv.NodeID, process metasrv.Incarnation, table metasrv.TableID) (TableReport, bool) {
	return t.inventories.Table(node, process, table)
}

// AskDescription asks a node to describe a table, in the next heartbeat response. It does nothing
// if the description has already arrived. If definition is true, it also asks for the table's
// definition.
func (t *Tracker) AskDescription(node metasrv.NodeID, table metasrv.TableID, definition bool) {
	t.inventories.AskDescription(node, table, definition)
}

// KeepDescriptions drops the descriptions of all tables for which needed returns false.
func (t *Tracker) KeepDescriptions(needed func(metasrv.TableID) bool) {
	t.inventories.KeepDescriptions(needed)
}

// Nodes returns the status at now of all nodes that are registered in the view, sorted by id.
func (t *Tracker) Nodes(v state.View, now time.Time) ([]NodeStatus, error) {
	return t.status.Nodes(v, now)
}

// Node returns the status at now of one registered node, or ErrNodeNotFound.
func (t *Tracker) Node(v state.View, id metasrv.NodeID, now time.Time) (NodeStatus, error) {
	return t.status.Node(v, id, now)
}

// GroupView returns the state of a group and its members at the time now. The caller sets Known and
// Paused.
func (t *Tracker) GroupView(v state.View, g *storagepb.GroupRecord, now time.Time) (GroupView, error) {
	return t.status.GroupView(v, g, now)
}

// Unannounced returns the records for which IsUnannounced is true. They must not be modified.
func (t *Tracker) Unannounced(v state.View) ([]*storagepb.NodeRecord, error) {
	return t.addresses.Unannounced(v)
}

// SharedAddress returns an address that several live datanodes advertise, and two of them. It
// returns "" if there is none. Such nodes are refused if they register one after the other: see
// awaitAddress.
func (t *Tracker) SharedAddress(v state.View, now time.Time) (addr string, nodes []metasrv.NodeID) {
	return t.addresses.SharedAddress(v, now)
}

// WrongAddresses returns the datanodes at whose addresses other nodes have responded lately, sorted
// by id.
func (t *Tracker) WrongAddresses(v state.View, now time.Time) (reports []WrongAddress) {
	return t.addresses.WrongAddresses(v, now)
}

// IsCrowded reports whether the registrations have reached half of MaxNodes or MaxNodeBytes.
func (t *Tracker) IsCrowded(v state.View, now time.Time) bool { return t.registrar.IsCrowded(v, now) }

// Forgettable returns nodes that have been silent in this term for at least the given time. It
// returns at most as many as one command can forget. leaveOut must return true for nodes that have
// replicas or will get some.
func (t *Tracker) Forgettable(v state.View, now time.Time, silence time.Duration, leaveOut func(metasrv.NodeID) bool) ([]*storagepb.SilentNode, error) {
	return t.registrar.Forgettable(v, now, silence, leaveOut)
}

// Bar keeps nodes from connecting until Admit is called. It returns the nodes that are still
// silent, and doesn't bar the others. Otherwise a node could connect while it is being forgotten,
// get replicas, and then lose its registration.
func (t *Tracker) Bar(nodes []*storagepb.SilentNode, now time.Time, silence time.Duration) []*storagepb.SilentNode {
	return t.registrar.Bar(nodes, now, silence)
}

// Admit allows barred nodes to connect again. The result of the ForgetNodes command must be applied
// on this member before Admit is called.
func (t *Tracker) Admit(nodes []*storagepb.SilentNode) { t.registrar.Admit(nodes) }

// Forget removes the tracker's data about nodes whose registrations are gone.
func (t *Tracker) Forget(v state.View, nodes []*storagepb.SilentNode) { t.registrar.Forget(v, nodes) }

// LimitCopies sets how many bytes per second each node may send to fill new replicas. others is the
// limit of the nodes that are not in byNode. 0 means no limit. The call replaces all earlier
// limits, and each node gets its limit with the next response. The caller keeps byNode.
func (t *Tracker) LimitCopies(byNode map[metasrv.NodeID]uint64, others uint64) {
	t.copyLimits.LimitCopies(byNode, others)
}

// CopyLimit returns the limit that LimitCopies has set for a node, in bytes per second, or 0.
func (t *Tracker) CopyLimit(node metasrv.NodeID) uint64 { return t.copyLimits.CopyLimit(node) }
