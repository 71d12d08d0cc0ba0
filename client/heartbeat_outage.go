package client

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// outageLogInterval is the minimum time between two log lines about the same outage.
const outageLogInterval = 10 * time.Second

// outageLog logs that heartbeats don't reach metasrv: at the start, at intervals during the outage,
// and at the end. It is not safe for concurrent use.
type outageLog struct {
	logger  *slog.Logger
	ongoing bool
	logged  time.Time
	// warned is when a member of another cluster was last logged.
	warned time.Time
}

// failed records that a member did not accept heartbeats.
func (o *outageLog) failed(member string, err error) {
	now := time.Now()
	// Another cluster at an endpoint gets its own line, or the failures at other endpoints would
	// hide it.
	if _, foreign := errors.AsType[*otherClusterError](err); foreign && now.Sub(o.warned) >= outageLogInterval {
		o.warned = now
	} else if o.ongoing && now.Sub(o.logged) < outageLogInterval {
		return
	}
	o.ongoing, o.logged = true, now
	o.logger.Warn("heartbeats don't reach metasrv", "member", member, "reason", shortMessage(err))
}

// recovered records that a member responded.
func (o *outageLog) recovered(member string) {
	if o.ongoing {
		o.ongoing = false
		o.logger.Info("heartbeats reach metasrv again", "member", member)
	}
}

// shortMessage returns the message of err without the text that gRPC adds. For a failed connection
// it returns only the reason of the operating system, because the address is logged separately. For
// a call with several attempts it returns the last response. It keeps the hint of withHint.
func shortMessage(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		err = e.status.Err()
	}
	if message, hinted := strings.CutSuffix(status.Convert(err).Message(), tlsHint); hinted {
		return shortMessage(status.Error(codes.Unavailable, message)) + tlsHint
	}
	message := status.Convert(err).Message()
	_, transport, ofConnection := strings.Cut(message, "desc = ")
	for _, added := range []string{"error reading from server: ", "name resolver error: "} {
		if !ofConnection {
			transport, ofConnection = strings.CutPrefix(message, added)
		}
	}
	if !ofConnection {
		return message
	}
	parts := strings.Split(strings.Trim(transport, `"`), ": ")
	return parts[len(parts)-1]
}
