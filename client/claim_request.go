package client

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// claimRequester manages the request ids for one attempt to acquire or release a lock or an
// election.
//
// A request that got no response may still be executed later. A late acquire would take a lock that
// nobody wants. A late release would free a lock that the Holder has since reacquired. The cluster
// executes only one request per id, so an id is reused until its outcome is known. In particular, a
// release reuses the id of an unanswered acquire, which prevents a late acquire.
type claimRequester struct {
	client *Client
	// pendingID is the id of a request whose outcome is unknown, nil if there is none.
	pendingID *claimRequestID
}

// claimRequestID is the id of one request: its session and its sequence number.
type claimRequestID struct {
	session  *session
	sequence uint64
	// outcomeUnknown is true if the request was sent and its outcome is unknown.
	outcomeUnknown bool
}

// claimRPC sends an acquire or release request with the given header.
type claimRPC func(context.Context, *metasrvpb.RequestHeader) error

// send invokes call with a request id. If the previous request's outcome is unknown, it reuses that
// request's id.
func (r *claimRequester) send(ctx context.Context, call claimRPC) error {
	var expired *session
	for {
		if r.pendingID == nil {
			var err error
			if r.pendingID, err = r.client.nextClaimRequestID(ctx, expired); err != nil {
				return err
			}
		}
		n := r.pendingID
		err := call(ctx, &metasrvpb.RequestHeader{RequestId: n.session.requestID(n.sequence)})
		if n.outcomeUnknown = errors.Is(err, metasrv.ErrOutcomeUnknown) || n.outcomeUnknown && !isFinalOutcome(err); n.outcomeUnknown {
			return err
		}
		r.finishRequest()
		if !errors.Is(err, metasrv.ErrSessionExpired) || expired != nil {
			return err
		}
		expired = n.session
	}
}

// isFinalOutcome reports whether err settles the outcome of a request: the request was executed, or
// it never will be.
func isFinalOutcome(err error) bool {
	v := classifyError(err)
	return err == nil || v.definitive || v.action == renewSession || errors.Is(err, metasrv.ErrStillWaiting)
}

// sendRelease sends a release request by invoking call. This undoes an earlier acquire request, in
// case that request was executed.
func (r *claimRequester) sendRelease(ctx context.Context, call claimRPC) error {
	claimed := r.pendingID != nil
	err := r.send(ctx, call)
	if claimed && errors.Is(err, metasrv.ErrInvalidArgument) {
		// The acquire request has already used this request id, so resend the release with a new
		// id.
		err = r.send(ctx, call)
	}
	return err
}

// finishRequest marks the current request id as finished, so that it is never sent again.
func (r *claimRequester) finishRequest() {
	if n := r.pendingID; n != nil && n.session.endRequest(n.sequence) {
		r.client.closeSessionAsync(n.session)
	}
	r.pendingID = nil
}

// nextClaimRequestID allocates a request id for a lock or election request. If expired is the
// current session, it opens a new session first.
func (c *Client) nextClaimRequestID(ctx context.Context, expired *session) (*claimRequestID, error) {
	for {
		s, err := c.claimSessions.getOrOpen(ctx, expired)
		if err != nil {
			return nil, err
		}
		if sequence, ok := s.beginRequest(); ok {
			return &claimRequestID{session: s, sequence: sequence}, nil
		}
	}
}
