package succession

// IsWaitedFor is the former name of MayReturnSoon.
//
// Deprecated: Use MayReturnSoon.
func (c Condition) IsWaitedFor() bool { return c.MayReturnSoon() }
