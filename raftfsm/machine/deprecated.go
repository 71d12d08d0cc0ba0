package machine

// Adoption is the former name of RestoreOptions.
//
// Deprecated: Use RestoreOptions.
type Adoption = RestoreOptions

// Adopt is the former name of Restore.
//
// Deprecated: Use Restore.
func Adopt(v *View, opts RestoreOptions) (*View, error) { return Restore(v, opts) }
