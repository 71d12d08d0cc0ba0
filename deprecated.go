package metasrv

// At is the former name of WithRevision.
//
// Deprecated: Use WithRevision.
func (e *Error) At(revision uint64) *Error { return e.WithRevision(revision) }
