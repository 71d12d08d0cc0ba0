package rpcspec

// ReasonKey is the gRPC metadata key with the caller's reason for any audited RPC. It is binary,
// because other metadata is limited to ASCII.
const ReasonKey = "metasrv-reason-bin"
