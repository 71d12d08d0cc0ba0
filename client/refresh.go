package client

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// refreshPeriod is the mean interval between member list refreshes in the steady state. It must
	// be shorter than a rolling replacement of all members.
	refreshPeriod = 30 * time.Second
	// initialRefreshPeriod is the initial mean interval between member list refreshes, which
	// doubles up to refreshPeriod. It is short, because the members of a new cluster publish their
	// addresses one by one.
	initialRefreshPeriod = time.Second
	// minRefreshIntervalOnFailure is the minimum interval between member list refreshes triggered
	// by failed calls.
	minRefreshIntervalOnFailure = 2 * time.Second
	// minRefreshIntervalOnChange is the minimum interval between refreshes triggered by a changed
	// members_digest. The limit is needed because the digest flaps while some members lag.
	minRefreshIntervalOnChange = 100 * time.Millisecond
	// maxMemberListAge is the maximum staleness of a member list that still counts as current.
	maxMemberListAge = 10 * time.Second
)

// memberRefresher schedules refreshes of the cluster's member list.
type memberRefresher struct {
	started   sync.Once
	mu        sync.Mutex
	lastStart time.Time
	timer     *time.Timer // nil before the first response of the cluster
	stopped   bool
	// digest is the latest ResponseHeader.members_digest.
	digest atomic.Uint32
	// pendingAddr is the address of the last member that sent a changed digest, or "". The member
	// list is fetched from there next. fetching is true while the fetching goroutine runs.
	pendingAddr string
	fetching    bool
}

// tryBegin reports whether a refresh may start, and if so records its start time. It returns false
// if the last refresh started less than minPeriod ago.
func (r *memberRefresher) tryBegin(minPeriod time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil || r.stopped || !r.lastStart.IsZero() && time.Since(r.lastStart) < minPeriod {
		return false
	}
	r.lastStart = time.Now()
	return true
}

// start calls f now and then periodically, in the background.
func (r *memberRefresher) start(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return
	}
	period := initialRefreshPeriod
	r.timer = time.AfterFunc(0, func() {
		f()
		r.mu.Lock()
		defer r.mu.Unlock()
		if !r.stopped {
			r.timer.Reset(period/2 + rand.N(period))
			period = min(2*period, refreshPeriod)
		}
	})
}

func (r *memberRefresher) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	if r.timer != nil {
		r.timer.Stop()
	}
}

// observeResponse processes the header of a response from member. If it returns an error, the
// response must be discarded. The first response starts the periodic member list refresh.
func (c *Client) observeResponse(member string, response any) error {
	if err := c.identities.observe(member, response); err != nil {
		return err
	}
	c.members.markResponded(member, responseHeader(response).GetMember())
	c.refresher.started.Do(func() { c.refresher.start(func() { c.refreshMembers(false) }) })
	if digest := responseHeader(response).GetMembersDigest(); digest != 0 && digest != c.refresher.digest.Load() {
		if c.refresher.digest.Swap(digest) != 0 { // the initial refresh covers the first digest
			c.refreshMembersFrom(member)
		}
	}
	return nil
}

// refreshMembersFrom fetches the member list from addr in the background, after addr has sent a new
// members_digest.
func (c *Client) refreshMembersFrom(addr string) {
	r := &c.refresher
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pendingAddr = addr; r.fetching {
		return
	}
	ctx, done, err := c.beginCall(context.Background())
	if err != nil {
		return
	}
	r.fetching = true
	go func() {
		defer done()
		for addr := r.popPendingAddr(); addr != ""; addr = r.popPendingAddr() {
			c.fetchMembers(ctx, addr)
			sleepContext(ctx, minRefreshIntervalOnChange)
		}
	}()
}

// popPendingAddr returns and clears r.pendingAddr. If it returns "", the fetching goroutine must
// exit.
func (r *memberRefresher) popPendingAddr() (addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	addr, r.pendingAddr = r.pendingAddr, ""
	r.fetching = addr != ""
	return addr
}

// refreshMembers refreshes the member list in the background. A refresh triggered by a failed call
// is rate-limited. After a failed call, or with ReadFromAny, it also probes the addresses that are
// not known to respond.
func (c *Client) refreshMembers(afterFailure bool) {
	minPeriod := time.Duration(0)
	if afterFailure {
		minPeriod = minRefreshIntervalOnFailure
	}
	if !c.refresher.tryBegin(minPeriod) {
		return
	}
	ctx, done, err := c.beginCall(context.Background())
	if err != nil {
		return
	}
	go func() {
		defer done()
		var probes sync.WaitGroup
		defer probes.Wait()
		if afterFailure || c.cfg.ReadFrom == ReadFromAny {
			for _, addr := range c.members.unverifiedAddrs() {
				probes.Go(func() { c.fetchMembers(ctx, addr) })
			}
		}
		var asked []string
		for addr := c.members.lastResponderAddr(); addr != "" && ctx.Err() == nil; addr = c.members.peekAddr(asked, true) {
			if c.fetchMembers(ctx, addr) {
				return
			}
			asked = append(asked, addr)
		}
	}()
}

// fetchMembers updates the client's member list from the member at addr. It reports whether the
// fetched list is current.
func (c *Client) fetchMembers(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	reply, err := c.listMembers(ctx, addr)
	if err == nil {
		err = c.identities.checkSameIncarnation(addr, reply.GetHeader())
	}
	if err != nil {
		c.cfg.Logger.Debug("the list of members could not be read", "member", addr, "error", err)
		switch v := classifyError(err); {
		case v.action == skipForeignCluster:
			c.members.markForeignCluster(addr)
		case v.noResponse && c.baseCtx.Err() == nil:
			c.members.markFailed(addr, true)
		}
		return false
	}
	c.members.markResponded(addr, reply.GetHeader().GetMember())
	if len(reply.GetMembers()) == 0 {
		return false
	}
	h := reply.GetHeader()
	c.members.setDiscoveredMembers(reply.GetMembers(), memberListVersion{reply.GetConfigurationIndex(), h.GetRevision()})
	return h != nil && h.AgeMs != nil && time.Duration(h.GetAgeMs())*time.Millisecond <= maxMemberListAge
}

// listMembers sends ListMembers to the member at addr, as a stale read.
func (c *Client) listMembers(ctx context.Context, addr string) (*metasrvpb.ListMembersResponse, error) {
	cc, release, err := c.conns.acquire(addr)
	if err != nil {
		return nil, err
	}
	defer release()
	reply, err := metasrvpb.NewClusterClient(cc).ListMembers(ctx, &metasrvpb.ListMembersRequest{
		Header: &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE},
	})
	c.redialIfMisrouted(addr, cc, reply.GetHeader())
	return reply, err
}
