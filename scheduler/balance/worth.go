package balance

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	// lastingShare is the part of its price that a change must gain without the forecast.
	lastingShare = 0.2
	// minQuickRelief is the utilisation that a leader transfer must take from a hot node, if it has
	// no lasting gain.
	minQuickRelief = 0.01
	// Below toleratedPastPeak, a peak of the past counts only in the objective function.
	toleratedPastPeak = 1.1
	// burstMargin is about the error of the estimated height of a burst.
	burstMargin = 0.2
	// A burst of dominantBurst of a node's capacity decides its peak, however low its mean is.
	dominantBurst = 0.4
	// A node has dormant load if its past peak is dormantLoad above its expected peak.
	dormantLoad = 0.15
)

// objection is why a change isn't made although it gains more than its price.
type objection string

const (
	tooLittleLoad objection = "both nodes are nearly idle"
	shortLived    objection = "its gain is not expected to last"
	higherPeak    objection = "it would raise the peak load"
	recentlyLeft  objection = "the region has recently left that node"
	loadJumped    objection = "the load of that node has just jumped"
	roomForBursts objection = "that node needs its room for bursts"
)

// objectionToTarget returns what speaks against the target of a move, or "". Only an overload sends
// a replica to an unsettled node, or back to one that it has recently left.
func (p *plan) objectionToTarget(r *Region, from, to int) objection {
	switch canWait := p.cluster.Nodes[from].Overload == NoOverload; {
	case canWait && slices.Contains(r.Left, to):
		return recentlyLeft
	case canWait && p.cluster.Nodes[to].Unsettled:
		return loadJumped
	case p.needsItsRoom(from, to):
		return roomForBursts
	}
	return ""
}

// objectionTo returns what speaks against shifting load between two nodes, or "".
func (p *plan) objectionTo(op string, from, to int, d *loadDelta, price float32) objection {
	a, b := &p.nodes[from], &p.nodes[to]
	switch {
	case p.isIdle(from) && p.isIdle(to):
		return tooLittleLoad
	case d.lastingGain(a, b) < lastingShare*price && (op != Lead || !p.relievesAtOnce(from, to, d)):
		return shortLived
	case p.raisesPeak(from, to, d):
		return higherPeak
	}
	return ""
}

// isIdle reports whether a node's load is too low to matter. Its capacity may be overestimated, so
// half of that load matters if the node measures more.
func (p *plan) isIdle(node int) bool {
	if p.cluster.Nodes[node].Utilisation >= lowUtilisation {
		return p.nodes[node].peak < idleUtilisation/2
	}
	return p.nodes[node].peak < idleUtilisation
}

// needsItsRoom reports whether the target of a move is hot in its bursts, and the source is not
// much worse off. Otherwise such nodes would pass replicas around with each burst.
func (p *plan) needsItsRoom(from, to int) bool {
	source, target := &p.nodes[from], &p.nodes[to]
	if target.burst == 0 || !source.live || !target.live {
		return false
	}
	worst := max(source.inBurst(), float32(p.cluster.Nodes[from].Utilisation))
	return target.inBurst() > max(overloadThreshold, worst-burstMargin)
}

// relievesAtOnce reports whether a change takes a notable load from a hot node.
func (p *plan) relievesAtOnce(from, to int, d *loadDelta) bool {
	gives, shifted := from, forecastMean(&d.load)
	if shifted < 0 {
		gives, shifted = to, -shifted
	}
	return p.nodes[gives].surging && shifted >= minQuickRelief*p.nodes[gives].capacity
}

// lastingGain returns the gain of a change without the forecast of the next two hours.
func (d *loadDelta) lastingGain(from, to *node) float32 {
	overload := d.overloadCost(from, -1, load.Samples) + d.overloadCost(to, 1, load.Samples)
	return d.gainIn(from, to, 0, load.Samples) + d.gainIn(from, to, burstPoint, loadVectorLen) - overload
}

// gainIn returns the gain of a change in the elements [first, end) of the vector, without the
// penalty for overload.
func (d *loadDelta) gainIn(from, to *node, first, end int) (gain float32) {
	both := 1/from.capacity + 1/to.capacity
	for i := first; i < end; i++ {
		gain += d.weighted[i] * (2*(from.deviation[i]-to.deviation[i]) - both*d.load[i])
	}
	return gain
}

// raisesPeak reports whether a change gives one of its nodes a peak that matters, and that is
// higher than both have without it. Such a change at best passes an overload on.
func (p *plan) raisesPeak(from, to int, d *loadDelta) bool {
	a, b := p.nodes[from], p.nodes[to]
	if !a.live || !b.live {
		return false
	}
	record := min(OverloadedUtilisation, p.highestPeak)
	harmless := peaks{latest: record, soon: record, ever: toleratedPastPeak, oneBurst: record, allBursts: 1}
	if b.peaks().ever-b.peak > dormantLoad {
		// Load that has come and gone may come again, as with a new table each day.
		harmless.ever = record
	}
	limit := harmless.max(a.peaks()).max(b.peaks())
	a.add(d, -1)
	b.add(d, 1)
	after := a.peaks().max(b.peaks())
	if !p.hasLargeBursts(d) {
		after.allBursts = 0 // only large bursts must stay apart
	}
	if max(a.burst/a.capacity, b.burst/b.capacity) < dominantBurst || a.surging || b.surging {
		after.oneBurst = 0
	}
	return after.max(limit) != limit
}

func (p *plan) hasLargeBursts(d *loadDelta) bool {
	burst := d.load[burstPoint] - mean(d.load[:load.Samples])
	return max(burst, -burst) >= p.largeBurst/4
}

// peaks has the highest utilisation of a node: in the last minutes, in the forecast, in the
// forecast or the past as it really was, in its largest burst, and if all large bursts came at
// once.
type peaks struct{ latest, soon, ever, oneBurst, allBursts float32 }

func (n *node) peaks() peaks {
	soon := maxOf(n.load[load.Samples:load.Points])
	ever := max(soon, maxOf(n.past[:]))
	return peaks{n.latest / n.capacity, soon / n.capacity, ever / n.capacity, n.inBurst(), n.load[burstPoint] / n.capacity}
}

// inBurst returns the node's utilisation if its largest burst adds to its mean load.
func (n *node) inBurst() float32 { return (mean(n.load[:load.Samples]) + n.burst) / n.capacity }

func (a peaks) max(b peaks) peaks {
	return peaks{max(a.latest, b.latest), max(a.soon, b.soon), max(a.ever, b.ever), max(a.oneBurst, b.oneBurst), max(a.allBursts, b.allBursts)}
}

// maxOf is slices.Max without the handling of NaN, which takes most of its time.
func maxOf(values []float32) float32 {
	highest := values[0]
	for _, x := range values[1:] {
		if x > highest {
			highest = x
		}
	}
	return highest
}
