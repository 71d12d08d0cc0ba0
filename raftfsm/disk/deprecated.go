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

// Guarded is the former name of RecoverAsDamaged.
//
// Deprecated: Use RecoverAsDamaged.
func Guarded(path string, call func() error) (err error) { return RecoverAsDamaged(path, call) }

// SaysNoSpace is the former name of HasNoSpaceMessage.
//
// Deprecated: Use HasNoSpaceMessage.
func SaysNoSpace(err error) bool { return HasNoSpaceMessage(err) }

// Ample is the former name of HasSpareSpace.
//
// Deprecated: Use HasSpareSpace.
func (d *Space) Ample() bool { return d.HasSpareSpace() }

// Has is the former name of HasFreeBytes.
//
// Deprecated: Use HasFreeBytes.
func (d *Space) Has(free uint64) bool { return d.HasFreeBytes(free) }

// Out is the former name of IsExhausted.
//
// Deprecated: Use IsExhausted.
func (d *Space) Out() bool { return d.IsExhausted() }

// SetFloor is the former name of SetMinFreeBytes.
//
// Deprecated: Use SetMinFreeBytes.
func (d *Space) SetFloor(bytes uint64) { d.SetMinFreeBytes(bytes) }

// Await is the former name of AwaitFreeSpace.
//
// Deprecated: Use AwaitFreeSpace.
func (d *Space) Await(stop <-chan struct{}) bool { return d.AwaitFreeSpace(stop) }

// Enough is the former name of LevelOK.
//
// Deprecated: Use LevelOK.
const Enough = LevelOK

// Low is the former name of LevelLow.
//
// Deprecated: Use LevelLow.
const Low = LevelLow

// Out is the former name of LevelExhausted.
//
// Deprecated: Use LevelExhausted.
const Out = LevelExhausted

// ReplaceMember is the former name of ReplaceMemberAdvice.
//
// Deprecated: Use ReplaceMemberAdvice.
const ReplaceMember = ReplaceMemberAdvice
