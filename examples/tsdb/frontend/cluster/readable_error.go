package cluster

import (
	"errors"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"

	"github.com/metasrv/metasrv/client/datanode/nodetls"
)

// dialErrorPattern matches gRPC's error message for a failed dial, and captures the reason.
var dialErrorPattern = regexp.MustCompile(
	`connection error: desc = \\?"transport: [^"]*?dial tcp [^ "]+: (?:connect: )?([^"\\]*)\\?"(?: \(Unavailable\))?`)

// statusPrefix matches the prefix that gRPC adds when it formats a status as an error message.
var statusPrefix = regexp.MustCompile(`rpc error: code = \w+ desc = `)

// wasNeverSent reports whether an RPC failed for lack of a connection, which means that the request
// was never sent.
func wasNeverSent(err error) bool {
	st, ok := status.FromError(err)
	if !ok {
		return false
	}
	switch st.Code() {
	case codes.Unavailable:
		return strings.HasPrefix(st.Message(), "connection error: ")
	case codes.DeadlineExceeded, codes.Canceled:
		return strings.HasSuffix(st.Message(), " while waiting for connections to become ready")
	}
	return false
}

// readableError wraps an error and replaces its text.
type readableError struct {
	text string
	err  error
}

// Error implements error.
func (e *readableError) Error() string { return e.text }

// Unwrap returns the error whose text was replaced.
func (e *readableError) Unwrap() error { return e.err }

// connectionErrorReason extracts the quoted reason, such as a bad certificate, from a gRPC
// "connection error" message. It returns any other message unchanged.
func connectionErrorReason(text string) string {
	rest, is := strings.CutPrefix(text, "connection error: desc = ")
	quoted, err := strconv.QuotedPrefix(rest)
	if !is || err != nil {
		return text
	}
	reason, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
	return strings.TrimPrefix(reason, "transport: Error while dialing: ") + rest[len(quoted):]
}

// toReadableError wraps err with a user-facing message that omits gRPC jargon. A *metasrv.Error is
// returned unchanged.
func toReadableError(err error) error {
	if _, refused := errors.AsType[*metasrv.Error](err); refused {
		return err
	}
	if call, ok := errors.AsType[*client.Error](err); ok {
		text := call.Error()
		if _, tried, ok := strings.Cut(text, "; tried "); ok {
			text = "tried " + tried
		}
		text = "metasrv does not respond: " + dialErrorPattern.ReplaceAllString(text, "$1")
		return &readableError{strings.Replace(err.Error(), call.Error(), text, 1), err}
	}
	st, ok := status.FromError(err)
	if !ok {
		return err
	}
	text := statusPrefix.ReplaceAllString(connectionErrorReason(dialErrorPattern.ReplaceAllString(st.Message(), "$1")), "")
	if st.Code() == codes.DeadlineExceeded || nodetls.IsHandshakeTimeout(err) {
		text = "no response in time"
	}
	return &readableError{text, err}
}
