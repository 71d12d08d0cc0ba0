package raftfsm

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Close ends the member. If it is the metasrv leader, it hands the leadership over first. Then
// Close writes the image and closes the files. ctx limits only the hand-over.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() {
		n.resign(ctx)
		n.raftLogger.Stop()
		n.cancel()
		n.closeErr = n.release()
	})
	return n.closeErr
}

const (
	// successorLimit limits how long Resign waits for the successor. An election takes
	// milliseconds, or a few election timeouts.
	successorLimit = 2 * time.Second
	// successorPause is the time between two checks for a successor.
	successorPause = time.Millisecond
)

// Resign hands the leadership over if this member is the metasrv leader. It returns when this
// member knows that its successor has taken over, or when there is no successor in time. The member
// then follows, so it can tell clients which member leads.
func (n *Node) Resign(ctx context.Context) {
	if n.Err() != nil || n.raft.State() != raft.Leader {
		return
	}
	n.resign(ctx)
	ctx, cancel := context.WithTimeout(ctx, successorLimit)
	defer cancel()
	for ctx.Err() == nil && n.raft.State() != raft.Leader && !n.hasSuccessor() {
		sleep(ctx, successorPause)
	}
}

// hasSuccessor reports whether another member has taken over as the metasrv leader: the first
// command of its term is in the state.
func (n *Node) hasSuccessor() bool {
	_, leader := n.raft.LeaderWithID()
	return leader != "" && string(leader) != n.cfg.MemberID && n.fsm.Applied.Position().Term >= n.raft.CurrentTerm()
}

// resign hands the leadership over if this member is the metasrv leader. So the cluster need not
// wait for an election.
func (n *Node) resign(ctx context.Context) {
	if ctx.Err() != nil || n.Err() != nil || n.raft.State() != raft.Leader || len(n.voters()) < 2 {
		return
	}
	if err := n.transferToAny(ctx); err != nil {
		n.log.Info("the metasrv leadership was not handed over, so the other members hold an election", "error", err)
	}
}

// leaveWhenFailed closes all connections to the other members when this member has failed.
// Otherwise its heartbeats would prevent an election until the process ends.
func (n *Node) leaveWhenFailed() {
	select {
	case <-n.failed:
		n.raftLogger.Stop()
		n.mux.Shut()
		n.setDown()
	case <-n.ctx.Done():
	}
}

// failedCloseLimit is how long a failed member may take to close. Calls to a disk that hangs never
// return.
const failedCloseLimit = 2 * time.Second

// release closes everything that open has opened. If the member has failed, release gives up after
// failedCloseLimit, and the end of the process does the rest.
func (n *Node) release() error {
	// The calls that close the files may hang, too. They need a new context for the watchdog,
	// because n.ctx has ended.
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { n.watch.Run(ctx) })
	defer watching.Wait()
	defer cancel()

	released := make(chan error, 1)
	go func() { released <- n.releaseAll() }()
	select {
	case err := <-released:
		return err
	case <-n.failed:
	}
	select {
	case err := <-released:
		return err
	case <-time.After(failedCloseLimit):
		return errors.New("the files of the member can't be closed, because a call to the disk has not returned")
	}
}

// releaseAll closes everything in the reverse order of open.
func (n *Node) releaseAll() error {
	var errs []error
	if n.raft != nil {
		n.awaitAnswers()
		stopped := n.raft.Shutdown()
		// Without these two calls, raft would wait for members that don't answer.
		n.trans.Release()
		n.mux.Shut()
		errs = append(errs, stopped.Error())
	}
	n.setDown()
	n.asking.Wait()
	n.wg.Wait()
	if n.peers != nil {
		n.peers.Close()
	}
	if n.trans != nil {
		n.trans.CloseStreams()
		errs = append(errs, n.trans.Close())
	}
	if n.mux != nil {
		errs = append(errs, n.mux.Close())
	}
	if n.trans != nil {
		n.trans.Wait()
	}
	n.rounds.end()
	n.asks.end()
	n.voterLinks.close()
	n.leaderLink.Close()
	if n.fsm != nil {
		errs = append(errs, n.fsm.Checkpoints.Close(n.Err() != nil))
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	return errors.Join(errs...)
}
