package heartbeat

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaseModel models a node and its metasrv leaders. Messages arrive late, on several streams. The
// node's processes hold their leases as long as is possible with clocks that drift by 5 %.
type leaseModel struct {
	t *testing.T
	c *cluster
	// processes may all be running. The last one is the current process of the node. The others
	// have other storage.
	processes []*modelProcess
	streams   []*modelStream
	term      uint64
	// lease is the length of new leases, and longest the length of the longest leases that may run.
	// Both are as in the state.
	lease, longest time.Duration
	withheld       bool
}

// modelProcess holds leases in the same way as client.RegionKeeper.
type modelProcess struct {
	info           *metasrvpb.NodeInfo
	number, leased int
	until          map[uint64]time.Time // by region
	// lacks is true if the process has not opened regionB.
	lacks  bool
	stream *modelStream
}

type modelStream struct {
	process *modelProcess
	term    uint64
	session *Session
	// requests are on their way to metasrv, and responses on their way back.
	requests  []*metasrvpb.HeartbeatRequest
	responses []*metasrvpb.HeartbeatResponse
	sequence  uint64
	leased    uint64
	sent      map[uint64]modelSent
}

type modelSent struct {
	number int
	at     time.Time
	// led has the regions that the request reports as led.
	led []*metasrvpb.RegionStat
}

func (m *leaseModel) node() *modelProcess { return m.processes[len(m.processes)-1] }

// open opens another stream from the node to the current metasrv leader, and abandons the previous
// stream.
func (m *leaseModel) open() {
	s := &modelStream{process: m.node(), term: m.term, session: m.c.session(m.t), sent: map[uint64]modelSent{}}
	m.node().stream = s
	m.streams = append(m.streams, s)
}

func (m *leaseModel) beat() {
	p := m.node()
	s := p.stream
	s.sequence++
	p.number++
	stats := leaderStats()
	if p.lacks {
		stats = stats[:1]
	}
	s.sent[s.sequence] = modelSent{p.number, time.Now(), stats}
	req := leaseBeat(s.sequence, stats...)
	req.Node, req.LeaseSequence = proto.CloneOf(p.info), s.leased
	s.requests = append(s.requests, req)
}

// deliverRequest delivers the next request of a stream to metasrv. A deposed leader doesn't
// respond.
func (m *leaseModel) deliverRequest(s *modelStream) {
	if len(s.requests) == 0 {
		return
	}
	req := s.requests[0]
	s.requests = s.requests[1:]
	if s.term != m.term {
		return
	}
	resp, err := s.session.HandleBeat(m.t.Context(), req)
	switch {
	case err == nil:
		s.responses = append(s.responses, resp)
	case errors.Is(err, metasrv.ErrStreamReplaced), errors.Is(err, metasrv.ErrStaleIncarnation), errors.Is(err, metasrv.ErrNodeIDTaken):
		s.term = 0
	default:
		m.t.Fatal(err)
	}
}

// push responds to the last request of a stream again, as Push does.
func (m *leaseModel) push(s *modelStream) {
	if s.term != m.term || s.session.lastBeat.Sequence == 0 || s.session.stream.NeedsComparison() {
		return
	}
	if d, ok, err := s.session.reconcile(m.t.Context(), s.session.lastBeat); err == nil && ok {
		resp := s.session.newResponse(s.session.lastBeat)
		s.session.addLeaseToResponse(resp, d)
		s.responses = append(s.responses, resp)
	}
}

// deliverResponse delivers the next response of a stream to its process, even if the process has
// abandoned the stream.
func (m *leaseModel) deliverResponse(s *modelStream) {
	if len(s.responses) == 0 {
		return
	}
	resp := s.responses[0]
	s.responses = s.responses[1:]
	p, sent := s.process, s.sent[resp.GetSequence()]
	if resp.GetLeaseMs() == 0 || sent.number < p.leased {
		return
	}
	p.leased, s.leased = sent.number, resp.GetSequence()
	until := sent.at.Add(LeaseWithMargin(time.Duration(resp.GetLeaseMs()) * time.Millisecond))
	covered := map[uint64]bool{}
	for _, r := range sent.led {
		covered[r.RegionId] = true
	}
	for _, r := range resp.GetUngranted() {
		delete(covered, r.GetRegionId())
	}
	for _, r := range leaderStats() {
		if before := p.until[r.RegionId]; covered[r.RegionId] || until.Before(before) {
			p.until[r.RegionId] = until
		}
	}
}

// start starts another process of the node on some storage. The previous process on that storage
// has ended. Processes on other storage may continue.
func (m *leaseModel) start(storage string, lacks bool) {
	info := leaseBeat(1).Node
	info.RegistrationNonce, info.StorageUuid = uint64(len(m.streams)+1000), storage
	m.processes = slices.DeleteFunc(m.processes, func(p *modelProcess) bool { return p.info.StorageUuid == storage })
	m.processes = append(m.processes, &modelProcess{info: info, until: map[uint64]time.Time{}, lacks: lacks})
	m.open()
}

func (m *leaseModel) setLease(lease time.Duration) {
	m.longest = max(m.lease, m.longest)
	m.lease = lease
	if m.longest <= lease {
		m.longest = 0
	}
	m.c.tracker.SetLease(m.lease, m.longest)
}

// settle lowers the record of longer leases in the state to what metasrv finds to be left.
func (m *leaseModel) settle() {
	m.longest = min(m.longest, m.c.tracker.LongestRemainingLease())
	if m.longest <= m.lease {
		m.longest = 0
	}
	m.c.tracker.SetLease(m.lease, m.longest)
}

func (m *leaseModel) takeOver() {
	cfg := DefaultConfig()
	cfg.Lease, cfg.Longest = m.lease, m.longest
	m.term++
	m.withheld = false
	m.c.SetTerm(m.term)
	m.c.leadWith(m.t, cfg, m.term)
	m.open()
}

func (m *leaseModel) toggleWithhold() {
	if m.withheld = !m.withheld; m.withheld {
		m.c.tracker.WithholdLease(1, regionB)
	} else {
		m.c.tracker.ResumeRegionLease(1, regionB)
	}
}

// checkLeasesTracked returns an error if a process holds a lease for which metasrv doesn't wait.
func (m *leaseModel) checkLeasesTracked() error {
	now := time.Now()
	for _, p := range m.processes {
		for region, until := range p.until {
			bound := m.c.tracker.LeaseEnd(1)
			if m.withheld && region == uint64(regionB) {
				bound = m.c.tracker.WithheldLeaseExpiry(1, regionB)
			}
			if until.After(now) && until.After(bound) {
				return fmt.Errorf("a process on %s holds region %s for %s, and metasrv waits for %s",
					p.info.StorageUuid, metasrv.RegionID(region), until.Sub(now), bound.Sub(now))
			}
		}
	}
	return nil
}

// modelSteps are the possible steps, each with its frequency. A step gets a number from 0 to 7.
var modelSteps = map[string]struct {
	often int
	do    func(m *leaseModel, n int)
}{
	"a beat":            {8, func(m *leaseModel, _ int) { m.beat() }},
	"an arrival":        {10, func(m *leaseModel, n int) { m.deliverRequest(m.recentStream(n)) }},
	"a response":        {8, func(m *leaseModel, n int) { m.deliverResponse(m.recentStream(n)) }},
	"a second response": {2, func(m *leaseModel, n int) { m.push(m.recentStream(n)) }},
	"an exchange": {6, func(m *leaseModel, _ int) {
		s := m.node().stream
		for m.beat(); len(s.requests) > 0; m.deliverRequest(s) {
		}
		for len(s.responses) > 0 {
			m.deliverResponse(s)
		}
	}},
	"a while":           {4, func(_ *leaseModel, n int) { time.Sleep(time.Duration(n+1) * 700 * time.Millisecond) }},
	"a long lease":      {3, func(m *leaseModel, _ int) { m.setLease(time.Hour) }},
	"a short lease":     {4, func(m *leaseModel, n int) { m.setLease(time.Duration(n+2) * time.Second) }},
	"a settlement":      {3, func(m *leaseModel, _ int) { m.settle() }},
	"another stream":    {2, func(m *leaseModel, _ int) { m.open() }},
	"a restart":         {1, func(m *leaseModel, n int) { m.start(m.node().info.StorageUuid, n%2 == 1) }},
	"some disk":         {2, func(m *leaseModel, n int) { m.start(fmt.Sprint("disk", n%3), n > 3) }},
	"a takeover":        {3, func(m *leaseModel, _ int) { m.takeOver() }},
	"a mark":            {2, func(m *leaseModel, _ int) { m.toggleWithhold() }},
	"an opening":        {2, func(m *leaseModel, _ int) { m.node().lacks = !m.node().lacks }},
	"more than an hour": {1, func(_ *leaseModel, _ int) { time.Sleep(2 * time.Hour) }},
}

// drawSteps draws a sequence of steps.
func drawSteps(r *rapid.T) []modelStep {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(modelSteps)) {
		names = append(names, slices.Repeat([]string{name}, modelSteps[name].often)...)
	}
	return rapid.SliceOfN(rapid.Custom(func(r *rapid.T) modelStep {
		return modelStep{rapid.SampledFrom(names).Draw(r, "step"), rapid.IntRange(0, 7).Draw(r, "n")}
	}), 60, 100).Draw(r, "steps")
}

// recentStream returns one of the last streams, usually the current one.
func (m *leaseModel) recentStream(n int) *modelStream {
	return m.streams[len(m.streams)-1-max(0, n-4)%len(m.streams)]
}

type modelStep struct {
	name string
	n    int
}

// Rule 17: in every sequence of steps, metasrv waits for all leases that the node's processes hold.
func TestNoLeaseIsForgotten(t *testing.T) {
	replaced := 0
	property.Check(t, func(r *rapid.T) {
		steps := drawSteps(r)
		var wrong error
		synctest.Test(t, func(t *testing.T) {
			c, _ := clusterWithLease(t)
			c.rules.agree = agreeWithAbsence
			m := &leaseModel{t: t, c: c, term: 1, lease: 3 * time.Second}
			m.start("disk0", false)
			for _, s := range steps {
				modelSteps[s.name].do(m, s.n)
				if wrong = m.checkLeasesTracked(); wrong != nil {
					return
				}
			}
			if m.longest == time.Hour && time.Until(c.tracker.LeaseEnd(1)) < time.Minute {
				replaced++
			}
		})
		if wrong != nil {
			r.Fatal(wrong)
		}
	})
	if replaced == 0 {
		t.Error("no long lease was ever replaced")
	}
}
