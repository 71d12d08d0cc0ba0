package capacity

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/timers"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// minSpeed is the floor for relative speeds. Lower values are treated as measurement errors.
const minSpeed = 0.1

// nodeSpeed tracks how much load a datanode serves per unit of CPU.
type nodeSpeed struct {
	// pace is the measured capacity as a fraction of the reported capacity (see
	// usage.Capacities.CPUEfficiency), or 0 if unknown. relative is pace divided by the median pace
	// of the live datanodes.
	pace, relative float64
	// slowFor is how long the relative speed has been below slowSpeedThreshold, excluding periods
	// without a measurement. slowInTerm is this term's share.
	slowFor, slowInTerm time.Duration
}

// capacityScale is the datanodes' median ratio of measured to reported capacity, or 0 if unknown. A
// value below 1 means that they overstate their capacity.
type capacityScale float64

// factor returns the ratio of actual to reported capacity, between minSpeed and 1.
func (s capacityScale) factor() float64 {
	if s == 0 {
		return 1
	}
	return max(minSpeed, min(1, float64(s)))
}

// update moves the scale towards median. since is the time since the last call. Increases apply
// immediately. Decreases are smoothed over hours, to ignore brief cluster-wide slowdowns.
func (s *capacityScale) update(median float64, since time.Duration) {
	if old := float64(*s); median < old {
		median = old + (median-old)*float64(since)/float64(replaceSlowAfter)
	}
	*s = capacityScale(median)
}

// measureSpeeds updates the speeds of the live datanodes. It skips datanodes that are nearly idle
// or are copying replicas.
func (l *Loop) measureSpeeds(live []heartbeat.NodeStatus, capacities *usage.Capacities) {
	if capacities.Basis != usage.Reported {
		return
	}
	var measured []heartbeat.NodeStatus
	var paces []float64
	for i, s := range live {
		of := &l.health[s.ID].nodeSpeed
		m, _ := l.usage.Mean(s.ID, true)
		if pace, _ := capacities.CPUEfficiency(i, m); m.CPU > minMeasurableCPU && pace > 0 {
			of.pace = pace
			measured = append(measured, s)
		}
		if of.pace > 0 {
			paces = append(paces, of.pace)
		}
	}
	if len(measured) == 0 {
		return
	}
	slices.Sort(paces)
	median := (paces[(len(paces)-1)/2] + paces[len(paces)/2]) / 2
	l.scale.update(median, l.samplePeriod())
	for _, s := range measured {
		of, key := &l.health[s.ID].nodeSpeed, timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_NODE_SLOW, ID: uint64(s.ID)}
		of.relative = max(minSpeed, of.pace/median)
		if of.relative < slowSpeedThreshold {
			of.slowInTerm += l.samplePeriod()
			of.slowFor = l.Timers.Update(key, s.Record.GetIncarnation(), of.slowInTerm)
		} else {
			of.slowFor, of.slowInTerm = 0, 0
			l.Timers.Stop(key)
		}
	}
}
