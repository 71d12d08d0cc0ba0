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

// Same calls SameFileSystem.
//
// Deprecated: Use SameFileSystem.
func Same(path, other string) (bool, error) { return SameFileSystem(path, other) }

// RanOut calls MarkFull.
//
// Deprecated: Use MarkFull.
func (d *Space) RanOut() { d.MarkFull() }

// Full calls CheckLevel.
//
// Deprecated: Use CheckLevel.
func (d *Space) Full(threshold Level) error { return d.CheckLevel(threshold) }

// Refusing calls CheckWritable.
//
// Deprecated: Use CheckWritable.
func (d *Space) Refusing() error { return d.CheckWritable() }
