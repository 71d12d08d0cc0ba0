package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// DefaultHolderTTL is the default of HolderConfig.TTL.
	DefaultHolderTTL = 10 * time.Second
	// renewalsPerTTL is the number of renewals in one TTL.
	renewalsPerTTL = 3
	// A Holder treats only 20/21 of its TTL as safe, because the client's clock may run up to 5 %
	// slower than metasrv's.
	safeTTLNumerator, safeTTLDenominator = 20, 21
)

// HolderConfig configures a Holder.
type HolderConfig struct {
	// TTL is how long the holder lives after its last renewal. Default 10 s, minimum 500 ms.
	TTL time.Duration
	// Name is a label that helps operators identify the owner of a lock.
	Name string
}

// Holder is a session that owns locks, candidacies and keys, like an etcd lease. It renews
// itself in the background until it is closed. It is safe for concurrent use.
type Holder struct {
	client *Client
	id     uint64
	ttl    time.Duration
	// restoreCountAtOpen is Client.restoreCount at open time. A different value means that the
	// cluster was restored or recovered since.
	restoreCountAtOpen uint64
	// aliveCtx is cancelled when the Holder may have expired.
	aliveCtx    context.Context
	cancelAlive context.CancelFunc
	// runCtx is cancelled when the Holder expires or is closed, or when its Client is closed.
	runCtx        context.Context
	cancelRun     context.CancelFunc
	keepAliveDone chan struct{}
	// claims tracks the locks and elections that this Holder holds or is waiting for.
	claims claimTracker
	// canHoldKeys is true once all members support keys that expire.
	canHoldKeys atomic.Bool

	mu sync.Mutex
	// validUntil is the earliest time, on leaseClock, at which the Holder may expire.
	validUntil time.Duration
	// expiryTimer marks the Holder as lost when validUntil passes, even if a renewal is in flight.
	expiryTimer *time.Timer
	err         error
}

// OpenHolder opens a Holder, a self-renewing session for locks and elections. The caller must close
// it.
func (c *Client) OpenHolder(ctx context.Context, cfg HolderConfig) (*Holder, error) {
	cfg.TTL = cmp.Or(cfg.TTL, DefaultHolderTTL)
	sent := newRenewalTime()
	r, err := c.Locks().OpenHolder(ctx, &metasrvpb.OpenHolderRequest{TtlMs: uint64(max(0, cfg.TTL.Milliseconds())), Name: cfg.Name})
	if err != nil {
		return nil, err
	}
	runCtx, done, err := c.beginCall(context.Background())
	if err != nil {
		return nil, err
	}
	runCtx, end := context.WithCancel(runCtx)
	h := &Holder{client: c, id: r.GetHolder(), ttl: cfg.TTL, restoreCountAtOpen: c.restoreCount(), runCtx: runCtx, cancelRun: end, keepAliveDone: make(chan struct{})}
	h.canHoldKeys.Store(r.GetCanHoldKeys())
	h.aliveCtx, h.cancelAlive = context.WithCancel(context.Background())
	h.expiryTimer = time.AfterFunc(cfg.TTL, h.expire)
	h.extendValidity(sent)
	go func() {
		defer done()
		defer close(h.keepAliveDone)
		defer end()
		defer h.expiryTimer.Stop()
		h.keepAlive(runCtx)
	}()
	return h, nil
}

// ID returns the id of the holder in the cluster.
func (h *Holder) ID() uint64 { return h.id }

// Lost returns a channel that is closed when the holder may have expired. This happens before the
// cluster gives the holder's locks to others. Close does not close the channel. A process that was
// paused notices the loss late, so also call Valid.
func (h *Holder) Lost() <-chan struct{} { return h.aliveCtx.Done() }

// Valid returns nil as long as h's locks can't have passed to another Holder, and
// metasrv.ErrHolderNotFound afterwards. The result may be outdated by the time the caller acts on
// it. Use fencing tokens to protect actions that must not happen twice.
func (h *Holder) Valid() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.err != nil:
	case h.restoreCountAtOpen != h.client.restoreCount():
		h.markLost(metasrv.ErrHolderNotFound.With("the cluster was restored or recovered, so holder %d has ended", h.id))
	case leaseClock() >= h.validUntil:
		h.markLost(h.errExpired())
	}
	return h.err
}

// Close stops renewing h, releases its locks and deletes its keys. If it fails, they may stay until
// the TTL expires.
func (h *Holder) Close(ctx context.Context) error {
	h.cancelRun()
	<-h.keepAliveDone
	h.mu.Lock()
	if h.err == nil {
		h.err = metasrv.ErrHolderNotFound.With("holder %d was closed", h.id)
	}
	h.mu.Unlock()
	_, err := h.client.Locks().CloseHolder(ctx, &metasrvpb.CloseHolderRequest{Holder: h.id})
	return err
}

// keepAlive renews h until ctx is done or h has expired.
func (h *Holder) keepAlive(ctx context.Context) {
	interval := h.ttl / renewalsPerTTL
	wait := interval
	for sleepContext(ctx, wait) && h.Valid() == nil {
		sent := newRenewalTime()
		attempt, cancel := context.WithTimeout(ctx, interval)
		r, err := h.client.Locks().KeepHolder(attempt, &metasrvpb.KeepHolderRequest{Holder: h.id})
		cancel()
		switch {
		case err == nil:
			h.canHoldKeys.Store(r.GetCanHoldKeys())
			h.extendValidity(sent)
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
		wait = interval / renewalsPerTTL
	}
}

// renewalTime is the send time of a keep-alive on two clocks. Timers use the monotonic clock, which
// stops during system suspend. Valid uses the lease clock, which keeps running.
type renewalTime struct {
	monotonic time.Time
	lease     time.Duration
}

func newRenewalTime() renewalTime { return renewalTime{time.Now(), leaseClock()} }

// extendValidity extends h's validity after a successful keep-alive, counting from the time it was
// sent.
func (h *Holder) extendValidity(sent renewalTime) {
	h.mu.Lock()
	defer h.mu.Unlock()
	valid := h.ttl * safeTTLNumerator / safeTTLDenominator
	h.validUntil = sent.lease + valid
	h.expiryTimer.Reset(time.Until(sent.monotonic.Add(valid)))
}

func (h *Holder) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.markLost(h.errExpired())
}

func (h *Holder) errExpired() error {
	return metasrv.ErrHolderNotFound.With("holder %d could not be renewed for %s", h.id, h.ttl)
}

// markLost invalidates h with the given error and closes the Lost channel. The caller holds h.mu.
func (h *Holder) markLost(why error) {
	if h.err == nil {
		h.err = why
		h.cancelAlive()
	}
}
