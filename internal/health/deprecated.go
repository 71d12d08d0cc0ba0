package health

// Verdict is another name for Status.
//
// Deprecated: Use Status.
type Verdict = Status

// Judge is another name for Evaluate.
//
// Deprecated: Use Evaluate.
func Judge(c Cluster) Status { return Evaluate(c) }
