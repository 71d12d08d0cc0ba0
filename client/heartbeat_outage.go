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

// outageLog logs a heartbeat outage: when it starts, periodically while it lasts, and when it ends.
// It is not safe for concurrent use.
type outageLog struct {
	logger   *slog.Logger
	ongoing  bool
	loggedAt time.Time
	// mismatchLoggedAt is when a cluster mismatch was last logged.
	mismatchLoggedAt time.Time
}

// logFailure logs, with rate limiting, that heartbeats to member have failed.
func (o *outageLog) logFailure(member string, err error) {
	now, logger := time.Now(), o.logger
	// Rate-limit cluster mismatches separately, so that failures at other endpoints don't hide
	// them.
	if _, foreign := errors.AsType[*otherClusterError](err); foreign && now.Sub(o.mismatchLoggedAt) >= outageLogInterval {
		o.mismatchLoggedAt = now
		logger = logger.With("advice", "keep this node's data; correct its endpoints, or restore its cluster: see metactl status")
	} else if o.ongoing && now.Sub(o.loggedAt) < outageLogInterval {
		return
	}
	o.ongoing, o.loggedAt = true, now
	logger.Warn("heartbeats don't reach metasrv", "member", member, "reason", shortMessage(err))
}

// logRecovery logs the end of the current outage, if there is one.
func (o *outageLog) logRecovery(member string) {
	if o.ongoing {
		o.ongoing = false
		o.logger.Info("heartbeats reach metasrv again", "member", member)
	}
}

// shortMessage returns err's message without gRPC's boilerplate. For a connection failure it
// returns only the OS error, because the address is logged separately. For a retried call it uses
// the last attempt's error. A trailing tlsHint is preserved.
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
