package client

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Leadership represents an election that a Holder has won.
type Leadership struct {
	holder *Holder
	name   []byte
	state  *claimState
	token  uint64
}

// Campaign enters the named election and blocks until h is elected. While h leads, ObserveElection
// and Election.Leader publish value.
//
// Campaign returns metasrv.ErrHolderNotFound if h expires first. If ctx is done first, Campaign
// withdraws the candidacy, unless another Campaign call on h has won or is still waiting.
func (h *Holder) Campaign(ctx context.Context, name string, value []byte) (*Leadership, error) {
	o := &Leadership{holder: h, name: []byte(name)}
	campaign := func(ctx context.Context, header *metasrvpb.RequestHeader) error {
		r, err := h.client.Election().Campaign(ctx, &metasrvpb.CampaignRequest{Header: header, Name: o.name, Holder: h.id, Value: value})
		o.token = r.GetElected().GetFencingToken()
		return err
	}
	use, err := h.acquireClaim(ctx, o.claimName(), func(ctx context.Context, r *claimRequester) error {
		return h.retryUntilAcquired(ctx, func(ctx context.Context) error { return r.send(ctx, campaign) })
	}, o.sendResign)
	if err != nil {
		return nil, err
	}
	o.state = use
	return o, nil
}

func (o *Leadership) claimName() claimName { return claimName{isElection: true, name: string(o.name)} }

// FencingToken returns the token of this leadership. It is higher than the tokens of all earlier
// winners.
func (o *Leadership) FencingToken() uint64 { return o.token }

// Valid returns nil as long as no other Holder can have been elected. See Holder.Valid.
func (o *Leadership) Valid() error { return o.holder.checkClaimHeld(o.claimName(), o.state) }

// Lost returns a channel that is closed when the Holder may have expired. See Holder.Lost.
func (o *Leadership) Lost() <-chan struct{} { return o.holder.Lost() }

// Proclaim updates the value that observers of the election see. It returns metasrv.ErrNotHeld if
// another Holder is elected.
func (o *Leadership) Proclaim(ctx context.Context, value []byte) error {
	_, err := o.holder.client.Election().Proclaim(ctx, &metasrvpb.ProclaimRequest{
		Name: o.name, Holder: o.holder.id, FencingToken: o.token, Value: value,
	})
	return err
}

// Resign gives up the leadership. This also invalidates every other Leadership of the same Holder
// in this election.
func (o *Leadership) Resign(ctx context.Context) error {
	return o.holder.releaseClaim(ctx, o.claimName(), o.state, o.sendResign)
}

func (o *Leadership) sendResign(ctx context.Context, header *metasrvpb.RequestHeader) error {
	_, err := o.holder.client.Election().Resign(ctx, &metasrvpb.ResignRequest{Header: header, Name: o.name, Holder: o.holder.id})
	return err
}

// ObserveElection calls f with the elected candidate, and again after each change. The candidate is
// nil if nobody is elected. Rapid changes may be coalesced, so that f sees only the latest state.
//
// ObserveElection reconnects after a broken connection or a metasrv leader change. It returns when
// ctx is done, when f returns an error, or when the request is rejected.
func (c *Client) ObserveElection(ctx context.Context, name string, f func(*metasrvpb.ElectedCandidate) error) error {
	o := electionObserver{client: c, name: []byte(name), handle: f}
	wait := minWatchBackoff
	for {
		before := o.responses
		err := o.observeStream(ctx)
		if own, ok := errors.AsType[handlerError](err); ok {
			return own.error
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if v := classifyError(err); (isPermanentWatchError(err) || v.definitive && v.action == giveUp) && !c.shouldAwaitNewToken(err, o.responses == 0) {
			return err
		}
		if o.responses > before {
			wait = minWatchBackoff
		}
		if !sleepContext(ctx, wait) {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		wait = min(2*wait, maxWatchBackoff)
	}
}

// electionObserver holds the state of ObserveElection across reconnects.
type electionObserver struct {
	client *Client
	name   []byte
	handle func(*metasrvpb.ElectedCandidate) error
	// responses counts the responses received, across reconnects.
	responses int
	// revision is the highest revision of a response. last is the elected candidate in the last
	// response.
	revision uint64
	last     *metasrvpb.ElectedCandidate
}

// observeStream observes the election on one stream until the stream breaks.
func (o *electionObserver) observeStream(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream
	stream, err := o.client.Election().Observe(ctx, &metasrvpb.LeaderRequest{
		Header: &metasrvpb.RequestHeader{MinRevision: o.revision}, Name: o.name,
	})
	if err != nil {
		return err
	}
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		changed := o.responses == 0 || !proto.Equal(r.GetElected(), o.last)
		o.responses++
		o.revision, o.last = max(o.revision, r.GetHeader().GetRevision()), r.GetElected()
		if !changed {
			continue
		}
		if err := o.handle(o.last); err != nil {
			return handlerError{err}
		}
	}
}
