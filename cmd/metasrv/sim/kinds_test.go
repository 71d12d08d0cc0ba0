package sim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// faultKind is a kind of fault.
type faultKind struct {
	name string
	make func(fault)
	// deposes says that the fault affects the metasrv leader for so long that another one is
	// elected.
	deposes bool
	// leads says that the fault always affects the metasrv leader.
	leads bool
	// starts says that the fault may also affect a machine without a member.
	starts bool
}

var changeOfMembers = faultKind{name: "change of the members", starts: true, make: func(f fault) { f.c.operator.change(f.ctx, f.random, f.i) }}

// refusedChange changes the members while the metasrv leader's disk has no space for the entry.
// Only the first attempt finds no space.
var refusedChange = faultKind{name: "refused change of the members", starts: true, make: func(f fault) {
	leader := f.c.members[f.c.leader(f.i)]
	leader.disk.refuse(1, logstore.WriteConfiguration)
	defer leader.disk.refuse(0, logstore.WriteConfiguration)
	f.c.operator.change(f.ctx, f.random, f.i)
}}

var movingPartition = faultKind{name: "moving partition", leads: true, make: movePartition}

var kinds = []faultKind{
	{name: "crash", make: func(f fault) {
		f.c.crash(f.m)
		f.awaitEnd()
		f.c.start(f.i)
	}},
	{name: "crash and restart at once", make: func(f fault) {
		f.c.crash(f.m)
		f.c.start(f.i)
	}},
	{name: "restart in order", make: func(f fault) {
		f.c.stop(f.m)
		f.awaitEnd()
		f.c.start(f.i)
	}},
	{name: "transfer of the leadership", make: func(f fault) { f.c.transfer(f.m) }},
	{name: "cut from all", make: func(f fault) {
		f.c.net.Cut(f.m.ip)
		f.awaitEnd()
		f.c.net.Heal(f.m.ip)
	}},
	{name: "cut until another one leads", deposes: true, make: func(f fault) {
		f.c.net.Cut(f.m.ip)
		f.c.awaitLeader(f.ctx, f.c.others(f.m))
		f.c.net.Heal(f.m.ip)
	}},
	{name: "loss to and from the members", deposes: true, make: func(f fault) {
		defer f.c.hold(f.m, true, true, false)()
		f.awaitEnd()
	}},
	{name: "loss to the members", deposes: true, make: func(f fault) {
		defer f.c.hold(f.m, true, false, false)()
		f.awaitEnd()
	}},
	{name: "loss from the members", make: func(f fault) {
		defer f.c.hold(f.m, false, true, false)()
		f.awaitEnd()
	}},
	{name: "stop", make: func(f fault) {
		defer f.c.hold(f.m, true, true, true)()
		f.awaitEnd()
	}},
	{name: "loss to one member", make: func(f fault) {
		f.c.net.Hold(f.m.ip, f.peer.ip)
		f.awaitEnd()
		f.c.net.Release(f.m.ip, f.peer.ip)
	}},
	{name: "loss to the clients", make: func(f fault) {
		f.c.net.Hold(f.m.ip, clients)
		f.awaitEnd()
		f.c.net.Release(f.m.ip, clients)
	}},
	{name: "partition", deposes: true, make: func(f fault) {
		defer f.c.partition(f.random, f.m, f.c.others(f.m)...)()
		f.awaitEnd()
	}},
	movingPartition,
	{name: "full disk", make: fullDisk},
	{name: "slow disk", make: func(f fault) { f.c.slowDisks(f.awaitEnd, f.m) }},
	{name: "slow disk of each", make: func(f fault) { f.c.slowDisks(f.awaitEnd, f.c.members...) }},
	{name: "slow link", make: func(f fault) {
		f.c.net.Delay(f.m.ip, f.peer.ip, 80*time.Millisecond)
		f.awaitEnd()
		f.c.net.Delay(f.m.ip, f.peer.ip, f.c.schedule.delay)
	}},
}

// movePartition makes a partition that moves:
//
//   - The peer is cut off, and falls behind.
//   - The metasrv leader is cut off together with the peer. An operator who can still reach this
//     leader adds a member there.
//   - The leader comes back when the other members have elected another one.
//   - The peer comes back last, and may then meet a third leader.
func movePartition(f fault) {
	c := f.c
	others := slices.DeleteFunc(c.others(f.m), func(m *member) bool { return m == f.peer || c.operator.free(m) })
	join := c.partition(f.random, f.peer, f.m)
	defer c.partition(f.random, f.peer, others...)()
	f.awaitEnd()
	heal := c.partition(f.random, f.m, others...)
	join()
	var adding sync.WaitGroup
	defer adding.Wait()
	if c.schedule.hasOperator {
		adding.Go(func() { c.operator.addAt(f.ctx, f.m) })
	}
	c.awaitLeader(f.ctx, others)
	heal()
	f.wait(f.lasts / 2)
	c.transfer(others[f.random.IntN(len(others))])
}

// partition cuts a member off from others. Connections hang, or are refused. The returned function
// ends the cut.
func (c *cluster) partition(r *rand.Rand, m *member, others ...*member) (heal func()) {
	cut, undo := c.net.Hold, c.net.Release
	if r.IntN(2) == 0 {
		cut, undo = c.net.Refuse, c.net.Accept
	}
	each := func(change func(from, to string)) {
		for _, other := range others {
			change(m.ip, other.ip)
			change(other.ip, m.ip)
		}
	}
	each(cut)
	return func() { each(undo) }
}

// fullDisk makes the disks of one or more members refuse some kinds of writes. It affects either
// the next writes only, or all writes until the fault ends.
func fullDisk(f fault) {
	full := []*member{f.m}
	if f.random.IntN(3) == 0 {
		full = append(full, f.c.others(f.m)[:f.c.schedule.initialMembers/2]...)
	}
	var calls []logstore.CallKind
	for call := logstore.WriteConfiguration; call < logstore.ReadEntry; call++ {
		if f.random.IntN(3) == 0 {
			calls = append(calls, call)
		}
	}
	times := []int{1, 3, 1 << 30}[f.random.IntN(3)]
	for _, m := range full {
		m.disk.refuse(times, calls...)
		defer m.disk.refuse(0, calls...)
	}
	f.awaitEnd()
}
