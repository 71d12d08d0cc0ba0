package capacity

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// minSpeed is the lowest speed that is assumed. A lower one is a wrong measurement.
const minSpeed = 0.1

// speed says how fast a datanode is.
type speed struct {
	// pace is the last known usage.Capacities.Pace, or 0. relative is the same, divided by the
	// median of all live datanodes.
	pace, relative float64
	// replaceSlowAfter is how long relative has been below slowSpeed, without the time in which the
	// pace could not be measured.
	slowFor time.Duration
}

// capacityScale corrects the reported capacities. It is the median usage.Capacities.Pace of the
// datanodes, or 0 if unknown. Below 1, they can serve less than they report.
type capacityScale float64

// factor returns what the datanodes can serve, relative to what they report.
func (s capacityScale) factor() float64 {
	if s == 0 {
		return 1
	}
	return max(minSpeed, min(1, float64(s)))
}

// update moves the scale towards a new median. since is the time since the last call. The scale
// rises at once, but falls within hours, because all datanodes may be disturbed for some minutes.
func (s *capacityScale) update(median float64, since time.Duration) {
	if old := float64(*s); median < old {
		median = old + (median-old)*float64(since)/float64(replaceSlowAfter)
	}
	*s = capacityScale(median)
}

// measureSpeeds measures how fast the live datanodes are. Nothing changes for a datanode whose
// processors are nearly idle, or that copies replicas.
func (l *Loop) measureSpeeds(live []heartbeat.NodeStatus, capacities *usage.Capacities) {
	if capacities.Basis != usage.Reported {
		return
	}
	var measured []*speed
	var paces []float64
	for i, s := range live {
		of := &l.health[s.ID].speed
		m, _ := l.usage.Mean(s.ID, true)
		if pace, _ := capacities.Pace(i, m); m.CPU > minMeasurableCPU && pace > 0 {
			of.pace = pace
			measured = append(measured, of)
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
	for _, of := range measured {
		of.relative = max(minSpeed, of.pace/median)
		if of.relative < slowSpeed {
			of.slowFor += l.samplePeriod()
		} else {
			of.slowFor = 0
		}
	}
}
