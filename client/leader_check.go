package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/internal/transfer"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A machine that vanishes closes no connection, so its calls look like slow calls. While an attempt
// at the metasrv leader is overdue, the client therefore checks that member:
//
//  1. It sends the member a probe. A response ends the check, because the member is only slow.
//  2. While the probe waits, it asks the other members in turn who leads.
//  3. If they name a successor, and the successor confirms that it leads, the attempts move there.
//
// So time alone never ends an attempt. All attempts at a member share one check, which sends at
// most four probes and ten questions a second, plus the confirmations. A check needs only RPCs that
// members of all releases serve.

const (
	// overdueAfter is the age at which an attempt causes its first check. The pause before each
	// further check doubles up to maxLeaderCheckPause, because some calls wait for long by design.
	overdueAfter, maxLeaderCheckPause = 250 * time.Millisecond, time.Second
	// leaderPollInterval is the time between two questions of a check to the other members.
	leaderPollInterval = 100 * time.Millisecond
)

// leaderChangedError is the cause for cancelling an attempt or a stream at a silent member, after
// another member has become the metasrv leader.
type leaderChangedError struct{ leader string }

func (e *leaderChangedError) Error() string {
	return "the member doesn't respond, and the metasrv leader is now " + e.leader
}

// GRPCStatus gives the error the code of a lost connection.
func (e *leaderChangedError) GRPCStatus() *status.Status {
	return status.New(codes.Unavailable, e.Error())
}

func isLeaderChange(err error) bool {
	_, is := errors.AsType[*leaderChangedError](err)
	return is
}

// leaderChecks has the running and the recent checks by address. The zero value has none.
type leaderChecks struct {
	mu     sync.Mutex
	byAddr map[string]*leaderCheck
}

type leaderCheck struct {
	done chan struct{}
	// successor is valid once done is closed. It is empty if the check has found no successor.
	successor string
}

// cancelIfReplaced cancels the attempt of ctx with a leaderChangedError if the member at addr is
// silent and has a successor. It returns then, or when ctx is done.
func (c *Client) cancelIfReplaced(ctx context.Context, addr string, cancel context.CancelCauseFunc) {
	for pause := overdueAfter; ctx.Err() == nil; {
		check := c.joinLeaderCheck(addr)
		select {
		case <-ctx.Done():
			return
		case <-check.done:
		}
		meter := transfer.MeterOf(ctx)
		isReceiving := meter != nil && meter.Responded() // the probe may be queued behind the response
		if check.successor != "" && !isReceiving {
			cancel(&leaderChangedError{check.successor})
			return
		}
		pause = min(2*pause, maxLeaderCheckPause)
		sleep.For(ctx, pause)
	}
}

// joinLeaderCheck returns the current check of the member at addr, and starts it if there is none.
// A check stays current for overdueAfter after its end. So it never ends before the start of an
// attempt that joins it.
func (c *Client) joinLeaderCheck(addr string) *leaderCheck {
	checks := &c.leaderChecks
	checks.mu.Lock()
	defer checks.mu.Unlock()
	if check := checks.byAddr[addr]; check != nil {
		return check
	}
	check := &leaderCheck{done: make(chan struct{})}
	ctx, done, err := c.beginCall(context.Background())
	if err != nil {
		return check // the client is closed, which cancels the attempt
	}
	if checks.byAddr == nil {
		checks.byAddr = map[string]*leaderCheck{}
	}
	checks.byAddr[addr] = check
	go func() {
		defer done()
		check.successor = c.findSuccessor(ctx, addr)
		if check.successor != "" {
			c.members.markFailed(addr, true)
			c.members.setLeader(check.successor)
			c.CheckWatches()
		}
		close(check.done)
		sleep.For(ctx, overdueAfter)
		checks.mu.Lock()
		defer checks.mu.Unlock()
		delete(checks.byAddr, addr)
	}()
	return check
}

// findSuccessor returns the address of another member that leads while the member at addr is
// silent. It returns "" if the probe of that member gets a response, fails or times out first.
func (c *Client) findSuccessor(ctx context.Context, addr string) string {
	others := slices.DeleteFunc(c.members.allAddrs(), func(other string) bool { return other == addr })
	found := make(chan string, len(others))
	var polls sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	// Each member has its own goroutine, because further members may be silent.
	for i, other := range others {
		polls.Go(func() {
			for turns := i + 1; sleep.For(ctx, time.Duration(turns)*leaderPollInterval); turns = len(others) {
				if successor := c.askForSuccessor(ctx, other, addr); successor != "" {
					found <- successor
					cancel()
				}
			}
		})
	}
	_, err := c.askLeader(ctx, addr, nil)
	cancel()
	polls.Wait()
	if err == nil || len(found) == 0 {
		return ""
	}
	return <-found
}

// askForSuccessor asks a member who leads. It returns that leader's address if the leader confirms
// its role and is not the member at silent. Otherwise it returns "".
func (c *Client) askForSuccessor(ctx context.Context, member, silent string) string {
	response, err := c.askLeader(ctx, member, nil)
	leader := response.GetLeader().GetAddr()
	if err != nil || leader == "" || leader == silent {
		return ""
	}
	if leader != member {
		// A follower may still name an earlier leader, or an address that this client can't reach.
		response, err = c.askLeader(ctx, leader, nil)
	}
	if err != nil || response.GetLeader().GetAddr() != leader || c.identities.checkSameIncarnation(leader, response.GetHeader()) != nil {
		return ""
	}
	if !c.isOtherMember(ctx, silent, leader, response.GetHeader().GetMember()) {
		return ""
	}
	c.members.markResponded(leader, response.GetHeader().GetMember())
	return leader
}

// isOtherMember reports whether addr certainly leads to another member than the leader. Different
// addresses don't prove that, because an endpoint may be a second name or a load balancer.
func (c *Client) isOtherMember(ctx context.Context, addr, leaderAddr, leaderID string) bool {
	if id := c.members.responderAt(addr); id != "" {
		return id != leaderID
	}
	list, _ := c.listMembers(ctx, leaderAddr) // after an error, the list is empty
	return slices.ContainsFunc(list.GetMembers(), func(m *metasrvpb.Member) bool { return m.GetGrpcAddr() == addr && m.GetId() != leaderID })
}

// askLeader sends AskLeader to the member at addr, without retries. header may be nil.
func (c *Client) askLeader(ctx context.Context, addr string, header *metasrvpb.RequestHeader) (*metasrvpb.AskLeaderResponse, error) {
	cc, release, err := c.conns.acquire(addr)
	if err != nil {
		return nil, err
	}
	defer release()
	return metasrvpb.NewHeartbeatClient(cc).AskLeader(ctx, &metasrvpb.AskLeaderRequest{Header: header})
}
