package scheduler

// Addition is the former name of AddReplicaRequest.
//
// Deprecated: Use AddReplicaRequest.
type Addition = AddReplicaRequest
