package disk

import "time"

// LookInterval is the former name of MeasureInterval.
//
// Deprecated: Use MeasureInterval.
const LookInterval = MeasureInterval

// Look is the former name of Measure.
//
// Deprecated: Use Measure.
func (d *Space) Look(now time.Time) { d.Measure(now) }
