package regionsim

import (
	"time"
)

// kind is a kind of fault.
type kind struct {
	name string
	make func(f *fault)
	// alone is set if the fault must not overlap with other faults.
	alone bool
	// extra is set if the events are added to a schedule from the stream of its constraints.
	extra bool
}

var kinds = []kind{
	{name: "crash", make: (*fault).crash},
	{name: "restart", make: (*fault).restart},
	{name: "pause", make: (*fault).sleepingNode},
	{name: "deaf", make: (*fault).deafNode},
	{name: "severed", make: (*fault).severedNodes},
	{name: "slow-open", make: (*fault).slowOpening},
	{name: "full", make: (*fault).fullDisk},
	{name: "read-only", make: (*fault).readOnlyDisk},
	{name: "mute", make: (*fault).muteNode},
	{name: "empty-once", make: (*fault).emptyOnce},
	{name: "old-disk", make: (*fault).oldDisk, alone: true},
	{name: "lost-disk", make: (*fault).lostDisk, alone: true},
	{name: "power-cut", make: (*fault).powerCut},
	{name: "in-failover", make: (*fault).dieInFailover},
	{name: "new-address", make: (*fault).newAddress},
	{name: "swap-addresses", make: (*fault).swapAddresses},
	{name: "taken-address", make: (*fault).takenAddress, alone: true},
	{name: "half-alive-leader", make: (*fault).halfAliveLeader, alone: true},
	{name: "restore", make: (*fault).restoreBackup},
	{name: "upgrade", make: (*fault).upgrade},
	{name: "create", make: (*fault).newTable},
	{name: "drop", make: (*fault).dropTable},
	{name: "rule", make: (*fault).rule},
	{name: "metasrv-leader", make: (*fault).otherLeader},
	{name: "metasrv-outage", make: (*fault).outage},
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
	{name: "rules", make: (*fault).changeRules, extra: true},
	{name: "reserve", make: (*fault).reserve, extra: true},
	{name: "wrong-reports", make: (*fault).wrongReports, extra: true},
}

func running(n *datanode) bool { return n.process != nil && n.asleep == nil && !n.busy }

// take returns a running datanode that no other fault may restart until done is called.
func (f *fault) take() (n *datanode, done func()) {
	n = f.some(running)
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
	n, done := f.take()
	if n == nil {
		return
	}
	f.note("node %d is killed", n.id)
	n.kill()
	if f.last() {
		f.note("node %d starts", n.id)
		n.start()
		done()
	} else if f.random.IntN(2) == 0 {
		f.bury(n)
	}
}

// bury keeps a killed datanode from ever starting again.
func (f *fault) bury(n *datanode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n.dead = true
	f.event("node %d stays dead", n.id)
}

// newAddress restarts a datanode at another address.
func (f *fault) newAddress() {
	n, done := f.take()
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
	a, doneA := f.take()
	if a == nil {
		return
	}
	defer doneA()
	b, doneB := f.take()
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
	n, done := f.take()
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
	n, done := f.take()
	if n == nil {
		return
	}
	f.note("node %d is paused", n.id)
	n.sleep()
	if f.last() {
		f.note("node %d goes on", n.id)
		n.wake()
		done()
	}
}

// change sets a flag of a datanode until the fault is over.
func (f *fault) change(what string, is func(*datanode) *bool) {
	n := f.some(func(n *datanode) bool { return !*is(n) })
	if n == nil {
		return
	}
	set := func(on bool) {
		f.mu.Lock()
		*is(n) = on
		f.event("node %d: %s: %t", n.id, what, on)
		f.mu.Unlock()
		n.link()
	}
	set(true)
	if f.last() {
		set(false)
	}
}

func (f *fault) deafNode() {
	f.change("cut off from metasrv", func(n *datanode) *bool { return &n.deaf })
}
func (f *fault) fullDisk() { f.change("full disk", func(n *datanode) *bool { return &n.full }) }
func (f *fault) readOnlyDisk() {
	f.change("read-only disk", func(n *datanode) *bool { return &n.readOnly })
}
func (f *fault) muteNode() { f.change("no reports", func(n *datanode) *bool { return &n.mute }) }

// severedNodes breaks the connection between two datanodes.
func (f *fault) severedNodes() {
	any := func(*datanode) bool { return true }
	a, b := f.some(any), f.some(any)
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
	if f.last() {
		set(false)
	}
}

// slowOpening makes a datanode open its replicas slowly, from its next start on.
func (f *fault) slowOpening() {
	n := f.some(func(*datanode) bool { return true })
	if n == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n.opening = time.Duration(f.random.IntN(20)) * time.Second
	f.event("node %d needs %s to open its replicas", n.id, n.opening)
}
