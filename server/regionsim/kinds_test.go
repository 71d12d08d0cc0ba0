package regionsim

import (
	"time"
)

// faultKind is a kind of fault.
type faultKind struct {
	name string
	make func(f *fault)
	// exclusive is set if the fault must not overlap with other faults.
	exclusive bool
	// extra is set if schedule.constrain, addAlters or addShared adds the events of this kind.
	extra bool
}

var kinds = append([]faultKind{
	{name: "crash", make: (*fault).crash},
	{name: "restart", make: (*fault).restart},
	{name: "pause", make: (*fault).sleepingNode},
	{name: "deaf", make: (*fault).partitionedNode},
	{name: "severed", make: (*fault).severedNodes},
	{name: "flapping-zone", make: (*fault).flappingZone},
	{name: "bad-link", make: (*fault).badLink},
	{name: "one-way", make: (*fault).oneWayToMetasrv},
	{name: "one-way-peers", make: (*fault).oneWayBetweenNodes},
	{name: "drops-large", make: (*fault).dropsLargePackets},
	{name: "slow-open", make: (*fault).slowOpening},
	{name: "full", make: (*fault).fullDisk},
	{name: "read-only", make: (*fault).readOnlyDisk},
	{name: "mute", make: (*fault).failingReports},
	{name: "empty-once", make: (*fault).emptyOnce},
	{name: "old-disk", make: (*fault).oldDisk, exclusive: true},
	{name: "lost-disk", make: (*fault).lostDisk, exclusive: true},
	{name: "power-cut", make: (*fault).powerCut},
	{name: "in-failover", make: (*fault).dieInFailover},
	{name: "new-address", make: (*fault).newAddress},
	{name: "swap-addresses", make: (*fault).swapAddresses},
	{name: "taken-address", make: (*fault).takenAddress, exclusive: true},
	{name: "half-alive-leader", make: (*fault).halfAliveLeader, exclusive: true},
	{name: "restore", make: (*fault).restoreBackup},
	{name: "upgrade", make: (*fault).upgrade},
	{name: "create", make: (*fault).newTable},
	{name: "drop", make: (*fault).dropTable},
	{name: "undrop", make: (*fault).dropAndUndrop},
	{name: "rule", make: (*fault).rule},
	{name: "metasrv-leader", make: (*fault).otherLeader},
	{name: "metasrv-outage", make: (*fault).outage},
	{name: "long-outage", make: (*fault).longOutage, exclusive: true},
	{name: "stop", make: (*fault).orderlyStop},
	{name: "drain", make: (*fault).drain},
	{name: "remove", make: (*fault).remove},
	{name: "add-node", make: (*fault).newNode},
	{name: "migrate", make: (*fault).migrate},
	{name: "transfer", make: (*fault).transfer},
	{name: "set-replicas", make: (*fault).setReplicas},
	{name: "lease", make: (*fault).setLease},
	{name: "lease-mistyped", make: (*fault).mistypeLease},
	{name: "repair-after", make: (*fault).setRepairAfter},
	{name: "max-failed-percent", make: (*fault).setMaxFailed},
	{name: "maintenance", make: (*fault).maintenance},
	{name: "alter", make: (*fault).alter, extra: true},
	{name: "repartition", make: (*fault).repartition},
	{name: "on-reserve", make: (*fault).diskOnReserve},
	{name: "swap-names", make: (*fault).swapNames},
	{name: "abandon-truncation", make: (*fault).abandonTruncation},
	{name: "wrong-clock", make: (*fault).wrongClock},
	{name: "old-disks-after-split", make: (*fault).oldDisksAfterSplit, exclusive: true},
	{name: "old-disks-after-move", make: (*fault).oldDisksAfterMove, exclusive: true},
	{name: "unseen-old-disk", make: (*fault).unseenOldDisk, exclusive: true},
	{name: "min-in-sync", make: (*fault).requireInSync},
	{name: "recover", make: (*fault).recoverLostRegion, exclusive: true},
	{name: "recover-twice", make: (*fault).recoverBackAndForth, exclusive: true},
	{name: "eligible", make: (*fault).stopInTurn, exclusive: true},
	{name: "planned-stops", make: (*fault).plannedStops, exclusive: true},
	diskHangs.kind(), diskIsSlow.kind(), filesFail.kind(), filesHang.kind(), filesAreSlow.kind(),
	folderGone.kind(), crashLoop.kind(), portClosed.kind(), cutFromPeers.kind(),
	{name: "damage", make: (*fault).damageReplica},
	{name: "rules", make: (*fault).changeRules, extra: true},
	{name: "reserve", make: (*fault).reserve, extra: true},
	{name: "wrong-reports", make: (*fault).wrongReports, extra: true},
	{name: "overload", make: (*fault).overload, extra: true},
}, sharedKinds...)

func running(n *datanode) bool { return n.process != nil && n.asleep == nil && !n.busy }

// reserveNode returns a running datanode that no other fault may restart until done is called.
func (f *fault) reserveNode() (n *datanode, done func()) {
	n = f.randomNode(running)
	if n == nil {
		return nil, nil
	}
	f.mu.Lock()
	n.busy = true
	f.mu.Unlock()
	return n, func() {
		f.mu.Lock()
		n.busy = false
		f.mu.Unlock()
	}
}

// crash kills a datanode. The datanode starts again later, or never.
func (f *fault) crash() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	f.note("node %d is killed", n.id)
	n.kill()
	if f.awaitEnd() {
		f.note("node %d starts", n.id)
		n.start()
		done()
	} else if f.random.IntN(2) == 0 {
		f.keepDead(n)
	}
}

// keepDead keeps a killed datanode from ever starting again.
func (f *fault) keepDead(n *datanode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n.dead = true
	f.event("node %d stays dead", n.id)
}

// newAddress restarts a datanode at another address.
func (f *fault) newAddress() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	n.kill()
	f.pause(f.upTo(10 * time.Second))
	n.change(func() { n.port++ })
	f.note("node %d starts at another address", n.id)
	n.start()
}

// swapAddresses restarts two datanodes, each at the address of the other.
func (f *fault) swapAddresses() {
	a, doneA := f.reserveNode()
	if a == nil {
		return
	}
	defer doneA()
	b, doneB := f.reserveNode()
	if b == nil {
		return
	}
	defer doneB()
	a.kill()
	b.kill()
	f.pause(f.upTo(10 * time.Second))
	a.change(func() { a.name, a.port, b.name, b.port = b.name, b.port, a.name, a.port })
	f.note("nodes %d and %d start at each other's addresses", a.id, b.id)
	a.start()
	b.start()
}

func (f *fault) restart() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	f.note("node %d is restarted", n.id)
	n.kill()
	f.pause(time.Duration(f.random.IntN(2000)) * time.Millisecond)
	n.start()
}

func (f *fault) sleepingNode() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	f.note("node %d is paused", n.id)
	n.sleep()
	if f.awaitEnd() {
		f.note("node %d goes on", n.id)
		n.wake()
		done()
	}
}

// change sets a flag of a datanode until the fault is over.
func (f *fault) change(what string, is func(*datanode) *bool) {
	n := f.randomNode(func(n *datanode) bool { return !*is(n) })
	if n == nil {
		return
	}
	set := func(on bool) {
		f.mu.Lock()
		*is(n) = on
		f.event("node %d: %s: %t", n.id, what, on)
		f.mu.Unlock()
		n.setPartitioned()
	}
	set(true)
	if f.awaitEnd() {
		set(false)
	}
}

func (f *fault) partitionedNode() {
	f.change("cut off from metasrv", func(n *datanode) *bool { return &n.partitioned })
}
func (f *fault) fullDisk() { f.change("full disk", func(n *datanode) *bool { return &n.full }) }
func (f *fault) diskOnReserve() {
	f.change("full disk with a reserve", func(n *datanode) *bool { return &n.onReserve })
}
func (f *fault) readOnlyDisk() {
	f.change("read-only disk", func(n *datanode) *bool { return &n.readOnly })
}
func (f *fault) failingReports() {
	f.change("no reports", func(n *datanode) *bool { return &n.collectFails })
}

// severedNodes breaks the connection between two datanodes.
func (f *fault) severedNodes() {
	any := func(*datanode) bool { return true }
	a, b := f.randomNode(any), f.randomNode(any)
	if a == nil || b == nil || a == b {
		return
	}
	set := func(on bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.severed[pair(a.id, b.id)] = on
		f.event("nodes %d and %d are cut off from each other: %t", a.id, b.id, on)
	}
	set(true)
	if f.awaitEnd() {
		set(false)
	}
}

// slowOpening makes a datanode open its replicas slowly, from its next start on.
func (f *fault) slowOpening() {
	n := f.randomNode(func(*datanode) bool { return true })
	if n == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n.openDelay = time.Duration(f.random.IntN(20)) * time.Second
	f.event("node %d needs %s to open its replicas", n.id, n.openDelay)
}
