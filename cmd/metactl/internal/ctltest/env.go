package ctltest

import (
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
)

// Timeout is how long metactl waits for responses in tests. It is so long that the speed of the
// machine doesn't matter.
const Timeout = time.Minute

// NewEnv is like ctl.NewEnv, with Timeout as the default of all timeouts.
func NewEnv(s ctl.Streams) *ctl.Env {
	env := ctl.NewEnv(s)
	env.Timeout, env.ProbeTimeout, env.CompletionTimeout = Timeout, Timeout, Timeout
	return env
}

// StatusOf returns the gRPC error that a member sends for a domain error.
func StatusOf(code codes.Code, e *metasrv.Error, details ...protoadapt.MessageV1) error {
	details = append(details, &errdetails.ErrorInfo{Reason: e.Reason, Domain: "metasrv"})
	st, err := status.New(code, e.Message).WithDetails(details...)
	if err != nil {
		panic(err)
	}
	return st.Err()
}
