package balance

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// plan is the search for decisions at one moment.
type plan struct {
	objective

	now     int64
	cluster *Cluster
	limits  Limits
	nodes   []node
	// replicas and mb are what a live node has on average.
	replicas, mb float32
	// busy are the regions that are being changed.
	busy []bool
	// focus are the nodes that may get or give load.
	focus []int
	moves []*move
	leads []*transfer
	// places has the constraints of placement, with the decisions so far.
	places *placement.Cluster
	// heavy are the regions that are too much for any node. largest is the largest capacity of a
	// live node.
	heavy   map[*Region]heavy
	largest float32
	// idle means that no node has enough load to move anything for it.
	idle bool
	// costs is memory for the costs of one move.
	costs []float32

	decisions []Decision
	// held means that other changes wait until these have ended.
	held     bool
	problems []Problem
}

// Plan returns the changes that are worth their price, the best first. held means that others wait
// until copies have ended.
func Plan(now int64, c *Cluster) (decisions []Decision, held bool) { return newPlan(now, c).decide() }

// newPlan returns a plan that has relieved full disks and corrected violations, and has compared
// all changes that may even the load.
func newPlan(now int64, c *Cluster) *plan {
	p := &plan{
		now: now, cluster: c, limits: c.Limits.withDefaults(), places: c.constraints(), heavy: map[*Region]heavy{},
		nodes: make([]node, len(c.Nodes)), busy: make([]bool, len(c.Regions)),
	}
	p.expect()
	p.weigh()
	p.relieve()
	p.mend()
	p.adviseSplits(true)
	p.choose()
	if !c.IgnoreLoad && !p.idle {
		p.list()
	}
	return p
}

// decide evens the load, then the numbers of leaders, and then the disks.
func (p *plan) decide() (decisions []Decision, held bool) {
	p.evenLoad()
	p.adviseSplits(false)
	p.moves, p.leads = nil, nil
	p.spreadLeaders()
	if !p.cluster.IgnoreLoad && !p.held {
		p.evenDisks()
	}
	return p.decisions, p.held
}

// evenLoad takes the best change, until none is worth its price.
func (p *plan) evenLoad() {
	for {
		moves, waits := p.bestMoves()
		p.held = p.held || waits
		m, t := moves[0], p.bestTransfer()
		switch {
		case m != nil && (t == nil || m.gain >= leadFirst*t.gain):
			d := Decision{Op: Move, Region: m.region, From: m.from, To: m.to, Others: m.others(moves[1:], t)}
			p.take(p.explain(d, &m.part), &m.part)
		case t != nil:
			d := Decision{Op: Lead, Region: t.region, From: t.from, To: t.to, Others: t.others(m)}
			p.take(p.explain(d, &t.part), &t.part)
		default:
			return
		}
	}
}

// choose sets the focus: the fullest and the emptiest nodes.
func (p *plan) choose() {
	above := make([]float32, len(p.nodes))
	for i := range p.nodes {
		if !p.nodes[i].live {
			continue
		}
		p.focus = append(p.focus, i)
		for k, w := range &p.weight {
			above[i] += w * p.even[k] * p.nodes[i].above[k]
		}
	}
	if len(p.focus) > 2*focus {
		slices.SortStableFunc(p.focus, func(a, b int) int { return cmp.Compare(above[a], above[b]) })
		p.focus = slices.Delete(p.focus, focus, len(p.focus)-focus)
	}
	p.costs = make([]float32, len(p.focus))
}

// take adds a decision by which a load goes from its first node to the other one. It rates the
// other changes again.
func (p *plan) take(d Decision, load *part) {
	r, from, to := &p.cluster.Regions[d.Region], d.From, d.To
	p.decisions, p.busy[d.Region] = append(p.decisions, d), true
	if r.Replicas[0] == from {
		p.nodes[from].leaders--
		p.nodes[to].leaders++
	}
	if d.Op == Lead {
		p.nodes[from].leads++
		p.nodes[to].leads++
	} else {
		p.nodes[from].copies++
		p.nodes[to].copies++
		p.nodes[from].fair -= 1 / float64(len(r.Replicas))
		p.nodes[to].fair += 1 / float64(len(r.Replicas))
		p.occupy(d.Region, from, to)
		p.book(r, slices.Index(r.Replicas, from), from, -1)
		p.book(r, slices.Index(r.Replicas, from), to, 1)
	}
	for k, l := range &load.load {
		p.nodes[from].load[k] -= l
		p.nodes[to].load[k] += l
	}
	p.nodes[from].update(&p.even)
	p.nodes[to].update(&p.even)
	for _, m := range p.moves {
		m.rate(p, from, to)
	}
	for _, t := range p.leads {
		t.rate(p, from, to)
	}
}
