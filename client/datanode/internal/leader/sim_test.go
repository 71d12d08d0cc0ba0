package leader

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var schedules = flag.Int("schedules", 4000, "the number of random schedules")

const (
	tickInterval = 200 * time.Millisecond
	// A schedule has faults for faultyTicks. The region must then recover within calmTicks.
	faultyTicks, calmTicks = 60, 150
)

// TestRandomSchedules runs three or five nodes and a model of metasrv. The seed fixes everything.
func TestRandomSchedules(t *testing.T) {
	first, count := seed.Base(t), *schedules
	if testing.Short() {
		count /= 20
	}
	replay, replays := seed.ToReplay(t)
	if replays {
		first, count = replay, 1
	}
	reached := map[string]int{}
	for i := range uint64(count) {
		s := newSchedule(first+i, reached)
		s.tracing = replays
		if s.run(); s.violation != "" {
			t.Fatalf("%s%s. SEED=%d repeats it, and prints its events", s.trace.String(), s.violation, first+i)
		}
	}
	t.Logf("%d schedules have reached %v", count, reached)
	for _, state := range []string{
		"a fork", "a leader resigns", "a read without a lease", "a write without a lease", "an acknowledged write is saved", "batches overlap",
		"a leader lacks a staged write", "a restart keeps a lost write", "an eligible replica is elected",
	} {
		if reached[state] == 0 && count >= 1000 {
			t.Errorf("no schedule has reached: %s", state)
		}
	}
}

// simulation is one schedule. All that happens is a task, and due tasks run in random order.
type simulation struct {
	history
	random  *rand.Rand
	time    time.Time
	ticks   int
	nodes   []*node
	metasrv *metasrvModel
	due     []func()
	timers  []timer

	// These are drawn for each schedule. loss, delay and repeat are percentages of the messages.
	leaseFree           bool
	loss, delay, repeat int
	faults              []func(*node)
	calm                bool
	// distant is true if the followers are far enough for pipelining.
	distant bool
	// offers is the percentage of the writes that leaders offer. They lose offerLoss percent of
	// those.
	offers, offerLoss int
	// anySetBack is true once a disk has gone back to an image.
	anySetBack bool

	reached   map[string]int
	tracing   bool
	trace     strings.Builder
	violation string
}

type timer struct {
	at   time.Time
	task func()
}

// newCluster returns a simulation without faults.
func newCluster(seed, nodes uint64, minInSync uint32, reached map[string]int) *simulation {
	s := &simulation{random: rand.New(rand.NewPCG(seed, 0)), time: time.Unix(0, 0), reached: reached}
	s.positions = map[Position]writes{}
	config := &metasrvpb.RegionConfig{LeaderEpoch: 1, ConfVersion: 1, LeaderReplicaId: 1, MinInSyncReplicas: minInSync}
	for i := range nodes {
		n := &node{simulation: s, id: i + 1, incarnation: 1}
		n.replica, n.origin.Verified = n.id, true
		s.nodes = append(s.nodes, n)
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: n.id, Peer: &metasrvpb.Peer{Id: n.id}, InSync: true})
	}
	s.metasrv = &metasrvModel{
		simulation: s, config: config, lastReplica: uint64(len(s.nodes)), latest: map[*node]report{}, owed: map[uint64]writes{},
	}
	return s
}

func newSchedule(seed uint64, reached map[string]int) *simulation {
	s := newCluster(seed, []uint64{3, 3, 5}[seed%3], []uint32{1, 1, 2}[seed/3%3], reached)
	s.metasrv.keepsEligible = seed/9%2 == 0
	s.leaseFree = s.chance(80)
	s.loss, s.delay, s.repeat = pick(s, []int{0, 2, 10}), pick(s, []int{0, 5, 25}), pick(s, []int{0, 10})
	s.distant = s.chance(50)
	s.offers = pick(s, []int{0, 50, 100})
	s.offerLoss = pick(s, []int{0, 5, 30})
	for _, n := range s.nodes {
		n.acceptsPipelining = s.chance(90)
	}
	// A schedule with few kinds of faults goes deeper into each.
	for _, fault := range s.allFaults() {
		for range pick(s, []int{0, 0, 1, 3}) {
			s.faults = append(s.faults, fault)
		}
	}
	return s
}

func (s *simulation) start() {
	for _, n := range s.nodes {
		n.assign(n.replica, s.metasrv.config)
	}
}

func (s *simulation) run() {
	s.start()
	rate := pick(s, []int{15, 30, 60})
	for s.ticks < faultyTicks && s.violation == "" {
		s.takeImages()
		if len(s.faults) > 0 && s.chance(rate) {
			s.due = append(s.due, func() { pick(s, s.faults)(pick(s, s.nodes)) })
		}
		for _, n := range s.nodes {
			s.later(func() { s.clientRequest(n) })
		}
		s.tick()
	}
	s.heal()
}

func (s *simulation) clientRequest(n *node) {
	switch dice := s.random.IntN(100); {
	case dice < 50:
		s.clientWrite(n, dice < 5, func() {})
	case dice < 80:
		s.clientRead(n)
	}
}

// heal ends all faults. All replicas must get in sync and verified, and a write must succeed.
func (s *simulation) heal() {
	s.calm = true
	m := s.metasrv
	m.setSealed(false)
	for _, n := range s.nodes {
		n.noMetasrv, n.noPeers, n.ignoresSchemas = false, false, false
		if replicaOn(m.config, n) == nil {
			m.toggleReplica(n)
		}
	}
	written := false
	for !written && s.violation == "" {
		if s.ticks == faultyTicks+calmTicks {
			s.failf("the region has not recovered: %s", describe(m.config))
		}
		for _, n := range s.nodes {
			if len(inSyncSet(m.config)) == len(s.nodes) && !slices.ContainsFunc(s.nodes, func(n *node) bool { return !n.origin.Verified }) {
				s.clientWrite(n, false, func() { written = true })
			}
		}
		s.tick()
	}
}

// tick advances the time, and runs tasks until none is due.
func (s *simulation) tick() {
	s.ticks++
	s.time = s.time.Add(tickInterval)
	s.timers = slices.DeleteFunc(s.timers, func(t timer) bool {
		if t.at.After(s.time) {
			return false
		}
		s.due = append(s.due, t.task)
		return true
	})
	s.later(s.metasrv.elect)
	for _, n := range s.nodes {
		s.later(func() { n.tick(tickInterval) })
		s.later(n.heartbeat)
	}
	for len(s.due) > 0 && s.violation == "" {
		i, last := s.random.IntN(len(s.due)), len(s.due)-1
		task := s.due[i]
		s.due[i] = s.due[last]
		s.due = s.due[:last]
		acknowledged, config := s.acknowledged, s.metasrv.config
		task()
		if s.acknowledged != acknowledged || s.metasrv.config != config {
			s.checkInSyncSet()
		}
	}
}

// later runs task in this tick. Now and then it waits longer, like a paused goroutine.
func (s *simulation) later(task func()) {
	if s.chance(s.delay / 5) {
		s.after(s.duration(time.Second), task)
		return
	}
	s.due = append(s.due, task)
}

func (s *simulation) after(d time.Duration, task func()) {
	s.timers = append(s.timers, timer{s.time.Add(d), task})
}

// transmit sends a message that may be lost, late or repeated. lost may be nil.
func (s *simulation) transmit(connected func() bool, lost, deliver func()) {
	arrive := func() {
		if connected() && !s.chance(s.loss) {
			deliver()
		} else if lost != nil {
			lost()
		}
	}
	if s.chance(s.delay) {
		s.after(s.duration(3*time.Second), arrive)
	} else {
		s.due = append(s.due, arrive)
	}
	if s.chance(s.repeat) {
		s.after(s.duration(3*time.Second), arrive)
	}
}

// chance is true in the given percentage of calls, until the faults end.
func (s *simulation) chance(percent int) bool { return !s.calm && s.random.IntN(100) < percent }

func (s *simulation) duration(limit time.Duration) time.Duration {
	return time.Duration(s.random.Int64N(int64(limit)))
}

func pick[T any](s *simulation, list []T) T { return list[s.random.IntN(len(list))] }

func (s *simulation) note(format string, args ...any) {
	if s.tracing {
		fmt.Fprintf(&s.trace, "%3d  %s\n", s.ticks, fmt.Sprintf(format, args...))
	}
}

func (s *simulation) failf(format string, args ...any) {
	if s.violation == "" {
		s.violation = fmt.Sprintf(format, args...)
	}
}
