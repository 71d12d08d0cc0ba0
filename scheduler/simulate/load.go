package simulate

import "math"

// Load is a region's write and read rate, in the same unit as Node.Capacity.
type Load struct{ Write, Read float64 }

// loadCurve is a load over time: the sum of its components, but never below 0.
type loadCurve []curveComponent

// curveComponent is one term of a curve: a Part with its Series resolved.
type curveComponent struct {
	values []float64
	step   float64
	shift  float64
	scale  float64
}

func newCurve(parts []Part, series map[string]Series) loadCurve {
	c := make(loadCurve, len(parts))
	for i, p := range parts {
		s := series[p.Series]
		c[i] = curveComponent{values: s.Values, step: s.Step, shift: p.Shift, scale: p.Scale}
	}
	return c
}

func (c loadCurve) at(t int64) float64 {
	sum := 0.0
	for i := range c {
		sum += c[i].at(float64(t))
	}
	return max(0, sum)
}

func (w *curveComponent) at(t float64) float64 {
	n := float64(len(w.values))
	position := (t + w.shift) / w.step
	position -= n * math.Floor(position/n)
	index := int(position)
	if index >= len(w.values) { // possible through floating-point rounding
		index = 0
	}
	next := index + 1
	if next == len(w.values) {
		next = 0
	}
	value := w.values[index]
	return w.scale * (value + (position-float64(index))*(w.values[next]-value))
}

// loadCurves holds the write and read load curve of each region.
type loadCurves struct{ write, read []loadCurve }

func newLoadCurves(s *Scenario) loadCurves {
	l := loadCurves{write: make([]loadCurve, len(s.Regions)), read: make([]loadCurve, len(s.Regions))}
	for i, r := range s.Regions {
		l.write[i], l.read[i] = newCurve(r.Write, s.Series), newCurve(r.Read, s.Series)
	}
	return l
}

// evaluate fills the given slice with each region's load at time t.
func (l loadCurves) evaluate(t int64, to []Load) {
	for i := range to {
		to[i] = Load{Write: l.write[i].at(t), Read: l.read[i].at(t)}
	}
}
