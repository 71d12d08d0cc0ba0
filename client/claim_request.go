package client

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// claimRequest assigns request ids to the requests with which one call claims or releases a name.
//
// A request whose response is lost may be executed late. A late claim would take a name that no
// caller wants. A late release would take the name from the holder's next caller. Therefore a
// request keeps its id until its outcome is known. The release of a claim reuses the id of that
// claim, because the cluster executes only one request for each id.
type claimRequest struct {
	client *Client
	// unsettled is the id of a request whose outcome is unknown, nil if there is none.
	unsettled *claimID
}

// claimID is the id of one request: its session and its sequence number.
type claimID struct {
	session  *session
	sequence uint64
	// unknown is true if the request was sent and its outcome is unknown.
	unknown bool
}

// claimCall sends a request with a header.
type claimCall func(context.Context, *metasrvpb.RequestHeader) error

// send sends a request. It reuses the id of the unsettled request, if there is one.
func (r *claimRequest) send(ctx context.Context, call claimCall) error {
	var expired *session
	for {
		if r.unsettled == nil {
			var err error
			if r.unsettled, err = r.client.nextClaimID(ctx, expired); err != nil {
				return err
			}
		}
		n := r.unsettled
		err := call(ctx, &metasrvpb.RequestHeader{RequestId: n.session.requestID(n.sequence)})
		if n.unknown = errors.Is(err, metasrv.ErrOutcomeUnknown) || n.unknown && !isFinalOutcome(err); n.unknown {
			return err
		}
		r.settle()
		if !errors.Is(err, metasrv.ErrSessionExpired) || expired != nil {
			return err
		}
		expired = n.session
	}
}

// isFinalOutcome reports whether err settles the outcome of a request: the request was executed, or
// it never will be.
func isFinalOutcome(err error) bool {
	v := classify(err)
	return err == nil || v.settled || v.action == renewSession || errors.Is(err, metasrv.ErrStillWaiting)
}

// withdraw releases the name that an earlier request may have claimed.
func (r *claimRequest) withdraw(ctx context.Context, call claimCall) error {
	claimed := r.unsettled != nil
	err := r.send(ctx, call)
	if claimed && errors.Is(err, metasrv.ErrInvalidArgument) {
		// The claim was executed under this id, so the release needs a new one.
		err = r.send(ctx, call)
	}
	return err
}

// settle records that no more requests will be sent under the id.
func (r *claimRequest) settle() {
	if n := r.unsettled; n != nil && n.session.end(n.sequence) {
		r.client.closeSession(n.session)
	}
	r.unsettled = nil
}

// nextClaimID returns a new id for a request of a holder. It does not use the session expired.
func (c *Client) nextClaimID(ctx context.Context, expired *session) (*claimID, error) {
	for {
		s, err := c.claimSessions.get(ctx, expired)
		if err != nil {
			return nil, err
		}
		if sequence, ok := s.begin(); ok {
			return &claimID{session: s, sequence: sequence}, nil
		}
	}
}
