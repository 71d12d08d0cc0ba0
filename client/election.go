package client

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Leadership represents an election that a holder has won.
type Leadership struct {
	holder *Holder
	name   []byte
	use    *claimUse
	token  uint64
}

// Campaign makes the holder a candidate and waits until the holder is elected. ObserveElection and
// Election.Leader show value together with the elected holder.
//
// Campaign returns metasrv.ErrHolderNotFound if the holder expires first. If ctx ends first,
// Campaign withdraws the candidacy, unless another call of the holder was elected or is still
// waiting.
func (h *Holder) Campaign(ctx context.Context, name string, value []byte) (*Leadership, error) {
	o := &Leadership{holder: h, name: []byte(name)}
	campaign := func(ctx context.Context, header *metasrvpb.RequestHeader) error {
		r, err := h.client.Election().Campaign(ctx, &metasrvpb.CampaignRequest{Header: header, Name: o.name, Holder: h.id, Value: value})
		o.token = r.GetElected().GetFencingToken()
		return err
	}
	use, err := h.claim(ctx, o.claim(), func(ctx context.Context, r *claimRequest) error {
		return h.wait(ctx, func(ctx context.Context) error { return r.send(ctx, campaign) })
	}, o.resign)
	if err != nil {
		return nil, err
	}
	o.use = use
	return o, nil
}

func (o *Leadership) claim() claimName { return claimName{election: true, name: string(o.name)} }

// FencingToken returns the token of this leadership. It is higher than the tokens of all earlier
// winners.
func (o *Leadership) FencingToken() uint64 { return o.token }

// Valid returns nil while no other holder can be elected. See Holder.Valid.
func (o *Leadership) Valid() error { return o.holder.validClaim(o.claim(), o.use) }

// Lost returns the channel of Holder.Lost.
func (o *Leadership) Lost() <-chan struct{} { return o.holder.Lost() }

// Proclaim changes the value that is shown with the elected holder. It returns metasrv.ErrNotHeld
// if another holder is elected.
func (o *Leadership) Proclaim(ctx context.Context, value []byte) error {
	_, err := o.holder.client.Election().Proclaim(ctx, &metasrvpb.ProclaimRequest{
		Name: o.name, Holder: o.holder.id, FencingToken: o.token, Value: value,
	})
	return err
}

// Resign gives up the leadership. All calls of the holder that won this election lose it.
func (o *Leadership) Resign(ctx context.Context) error {
	return o.holder.releaseClaim(ctx, o.claim(), o.use, o.resign)
}

func (o *Leadership) resign(ctx context.Context, header *metasrvpb.RequestHeader) error {
	_, err := o.holder.client.Election().Resign(ctx, &metasrvpb.ResignRequest{Header: header, Name: o.name, Holder: o.holder.id})
	return err
}

// ObserveElection calls f with the elected candidate, and again after each change. The candidate is
// nil if nobody is elected. f gets the latest state, so it may miss changes that follow each other
// quickly.
//
// ObserveElection reconnects by itself when a connection breaks or another member leads. It returns
// when ctx ends, when f returns an error, or when the request is refused.
func (c *Client) ObserveElection(ctx context.Context, name string, f func(*metasrvpb.ElectedCandidate) error) error {
	o := electionObserver{client: c, name: []byte(name), handle: f}
	wait := minWatchPause
	for {
		before := o.responses
		err := o.follow(ctx)
		if own, ok := errors.AsType[handlerError](err); ok {
			return own.error
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if v := classify(err); (isRefusal(err) || v.settled && v.action == giveUp) && !c.mayGetToken(err, o.responses == 0) {
			return err
		}
		if o.responses > before {
			wait = minWatchPause
		}
		if !pause(ctx, wait) {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		wait = min(2*wait, maxWatchPause)
	}
}

// electionObserver observes an election over successive streams.
type electionObserver struct {
	client *Client
	name   []byte
	handle func(*metasrvpb.ElectedCandidate) error
	// responses counts the responses of all streams.
	responses int
	// revision is the highest revision of a response. last is the elected candidate in the last
	// response.
	revision uint64
	last     *metasrvpb.ElectedCandidate
}

// follow observes the election on one stream until the stream breaks.
func (o *electionObserver) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream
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
