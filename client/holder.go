package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// DefaultHolderTTL is the default of HolderConfig.TTL.
	DefaultHolderTTL = 10 * time.Second
	// holderRenewals is the number of renewals in one TTL.
	holderRenewals = 3
	// The client's clock may run up to 5 % slower than the clock of metasrv. So a holder relies on
	// only 20/21 of its TTL.
	safeTTLNumerator, safeTTLDenominator = 20, 21
)

// HolderConfig configures a Holder.
type HolderConfig struct {
	// TTL is how long the holder lives after its last renewal. Default 10 s, minimum 500 ms.
	TTL time.Duration
	// Name describes the holder to operators who look for the owner of a lock.
	Name string
}

// Holder claims locks and takes part in elections. It renews itself in the background until it is
// closed. It is safe for concurrent use.
type Holder struct {
	client *Client
	id     uint64
	ttl    time.Duration
	// incarnation is the result of Client.incarnationNumber when the holder was opened.
	incarnation uint64
	// alive ends when the holder is lost.
	alive context.Context
	lost  context.CancelFunc
	// running ends when the holder is lost or closed, or its client is closed.
	running context.Context
	end     context.CancelFunc
	ended   chan struct{}
	// claims has the names that this holder has or asks for.
	claims claims

	mu sync.Mutex
	// until is the time by leaseClock at which the holder may expire.
	until time.Duration
	// expiry marks the holder as lost at that time, even during a renewal.
	expiry *time.Timer
	err    error
}

// OpenHolder opens a holder. The caller must close it.
func (c *Client) OpenHolder(ctx context.Context, cfg HolderConfig) (*Holder, error) {
	if cfg.TTL == 0 {
		cfg.TTL = DefaultHolderTTL
	}
	sent := renewalNow()
	r, err := c.Locks().OpenHolder(ctx, &metasrvpb.OpenHolderRequest{TtlMs: uint64(max(0, cfg.TTL.Milliseconds())), Name: cfg.Name})
	if err != nil {
		return nil, err
	}
	runCtx, done, err := c.beginCall(context.Background())
	if err != nil {
		return nil, err
	}
	runCtx, end := context.WithCancel(runCtx)
	h := &Holder{client: c, id: r.GetHolder(), ttl: cfg.TTL, incarnation: c.incarnationNumber(), running: runCtx, end: end, ended: make(chan struct{})}
	h.alive, h.lost = context.WithCancel(context.Background())
	h.expiry = time.AfterFunc(cfg.TTL, h.expire)
	h.extend(sent)
	go func() {
		defer done()
		defer close(h.ended)
		defer end()
		defer h.expiry.Stop()
		h.keepAlive(runCtx)
	}()
	return h, nil
}

// ID returns the id of the holder in the cluster.
func (h *Holder) ID() uint64 { return h.id }

// Lost returns a channel that is closed when the holder may have expired. This happens before the
// cluster gives the holder's locks to others. Close does not close the channel. A process that was
// paused notices the loss late, so also call Valid.
func (h *Holder) Lost() <-chan struct{} { return h.alive.Done() }

// Valid returns nil while no other holder can have the locks of this holder. After that it returns
// metasrv.ErrHolderNotFound. The result may be outdated when the caller acts on it. Use fencing
// tokens to protect actions that must not happen twice.
func (h *Holder) Valid() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.err != nil:
	case h.incarnation != h.client.incarnationNumber():
		h.markLost(metasrv.ErrHolderNotFound.With("the cluster was restored or recovered, so holder %d has ended", h.id))
	case leaseClock() >= h.until:
		h.markLost(h.errExpired())
	}
	return h.err
}

// Close ends the holder and releases its locks. If it returns an error, the locks may stay taken
// until the holder's TTL has passed.
func (h *Holder) Close(ctx context.Context) error {
	h.end()
	<-h.ended
	h.mu.Lock()
	if h.err == nil {
		h.err = metasrv.ErrHolderNotFound.With("holder %d was closed", h.id)
	}
	h.mu.Unlock()
	_, err := h.client.Locks().CloseHolder(ctx, &metasrvpb.CloseHolderRequest{Holder: h.id})
	return err
}

// keepAlive renews the holder until ctx ends or the holder is lost.
func (h *Holder) keepAlive(ctx context.Context) {
	interval := h.ttl / holderRenewals
	wait := interval
	for pause(ctx, wait) && h.Valid() == nil {
		sent := renewalNow()
		attempt, cancel := context.WithTimeout(ctx, interval)
		_, err := h.client.Locks().KeepHolder(attempt, &metasrvpb.KeepHolderRequest{Holder: h.id})
		cancel()
		switch {
		case err == nil:
			h.extend(sent)
			wait = interval
			continue
		case errors.Is(err, metasrv.ErrHolderNotFound):
			h.mu.Lock()
			h.markLost(err)
			h.mu.Unlock()
			return
		case h.Valid() != nil:
			return
		}
		wait = interval / holderRenewals
	}
}

// renewal is the time at which a renewal was sent. Timers need the monotonic clock, which stands
// still while the machine is suspended. Valid uses the lease clock, which doesn't.
type renewal struct {
	monotonic time.Time
	lease     time.Duration
}

func renewalNow() renewal { return renewal{time.Now(), leaseClock()} }

// extend records a successful renewal.
func (h *Holder) extend(sent renewal) {
	h.mu.Lock()
	defer h.mu.Unlock()
	valid := h.ttl * safeTTLNumerator / safeTTLDenominator
	h.until = sent.lease + valid
	h.expiry.Reset(time.Until(sent.monotonic.Add(valid)))
}

func (h *Holder) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.markLost(h.errExpired())
}

func (h *Holder) errExpired() error {
	return metasrv.ErrHolderNotFound.With("holder %d could not be renewed for %s", h.id, h.ttl)
}

// markLost marks the holder as lost. The caller holds h.mu.
func (h *Holder) markLost(why error) {
	if h.err == nil {
		h.err = why
		h.lost()
	}
}
