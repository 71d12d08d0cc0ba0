package raftfsm

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Close stops the member. If it is the metasrv leader, it hands the leadership over first. Then
// Close writes the checkpoint and closes the files. ctx limits only the hand-over.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() {
		n.transfer.resign(ctx)
		n.group.logger.Stop()
		n.life.cancel()
		n.closeErr = n.closeWithWatchdog()
	})
	return n.closeErr
}

// disconnectOnFailure closes all connections to the other members when this member has failed.
// Otherwise its heartbeats would prevent an election until the process ends.
func (n *Node) disconnectOnFailure() {
	select {
	case <-n.life.failed:
		n.group.logger.Stop()
		n.group.mux.CloseNoWait()
		n.life.markRaftDown()
	case <-n.life.ctx.Done():
	}
}

// failedCloseTimeout is how long a failed member may take to close. The limit is needed because
// calls to a hung disk never return.
const failedCloseTimeout = 2 * time.Second

// closeWithWatchdog closes all components and files. If the member has failed, it gives up after
// failedCloseTimeout and leaves the cleanup to the process exit.
func (n *Node) closeWithWatchdog() error {
	// Restart the disk watchdog, because closing files can hang too. It needs a new context, since
	// n.life.ctx is cancelled.
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { n.storage.watchdog.Run(ctx) })
	defer watching.Wait()
	defer cancel()

	released := make(chan error, 1)
	go func() { released <- n.closeComponents() }()
	select {
	case err := <-released:
		return err
	case <-n.life.failed:
	}
	select {
	case err := <-released:
		return err
	case <-time.After(failedCloseTimeout):
		return errors.New("the files of the member can't be closed, because a call to the disk has not returned")
	}
}

// closeComponents closes the components in the reverse order of their opening.
func (n *Node) closeComponents() error {
	var errs []error
	if n.group != nil && n.group.raft != nil {
		n.life.drainFutures()
		stopped := n.group.raft.Shutdown()
		// Abort pending RPCs, or raft's shutdown would wait for unresponsive members.
		n.group.trans.UnblockSenders()
		n.group.mux.CloseNoWait()
		errs = append(errs, stopped.Error())
	}
	n.life.markRaftDown()
	n.life.raftCallers.Wait()
	n.life.wg.Wait()
	if n.group != nil {
		n.peers.client.Close()
		n.group.trans.CloseStreams()
		errs = append(errs, n.group.trans.Close(), n.group.mux.Close())
		n.group.trans.Wait()
		n.readIndex.close()
	}
	return errors.Join(append(errs, n.storage.close(n.Err() != nil))...)
}
