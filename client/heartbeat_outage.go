package client

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// outageRepeat is the minimum time between two log lines about the same outage.
const outageRepeat = 10 * time.Second

// outage logs that heartbeats don't reach metasrv: at the start, at intervals during the outage,
// and at the end. It is not safe for concurrent use.
type outage struct {
	logger *slog.Logger
	lasts  bool
	logged time.Time
	// warned is when a member of another cluster was last logged.
	warned time.Time
}

// failed records that a member did not accept heartbeats.
func (o *outage) failed(member string, err error) {
	now := time.Now()
	// Another cluster at an endpoint gets its own line, or the failures at other endpoints would
	// hide it.
	if _, foreign := errors.AsType[*otherClusterError](err); foreign && now.Sub(o.warned) >= outageRepeat {
		o.warned = now
	} else if o.lasts && now.Sub(o.logged) < outageRepeat {
		return
	}
	o.lasts, o.logged = true, now
	o.logger.Warn("heartbeats don't reach metasrv", "member", member, "reason", briefly(err))
}

// over records that a member responded.
func (o *outage) over(member string) {
	if o.lasts {
		o.lasts = false
		o.logger.Info("heartbeats reach metasrv again", "member", member)
	}
}

// briefly returns the message of err without the text that gRPC adds. For a failed connection it
// returns only the reason of the operating system, because the address is logged separately. For a
// call with several attempts it returns the last answer. It keeps the hint of withHint.
func briefly(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		err = e.status.Err()
	}
	if message, hinted := strings.CutSuffix(status.Convert(err).Message(), needsTLS); hinted {
		return briefly(status.Error(codes.Unavailable, message)) + needsTLS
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
