package groups

// Writing is the former name of HasActiveWriter.
//
// Deprecated: Use HasActiveWriter.
func (v GroupView) Writing() bool { return v.HasActiveWriter() }
