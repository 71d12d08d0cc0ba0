package raftfsm

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/shell"
)

// A reserved stop is a promise that the other voters keep a majority. A membership change must not
// break it.

// stoppingMembers returns the members with a reserved stop.
func (ms *membership) stoppingMembers() []string {
	if ms.reservedStops == nil {
		return nil
	}
	return ms.reservedStops()
}

// checkReservedStops returns ErrQuorumAtRisk if voters have no majority without the members whose
// stop is reserved. The voter target is about to be removed or to move.
func (ms *membership) checkReservedStops(ctx context.Context, voters []raft.Server, target raft.ServerID) error {
	stopping := ms.stoppingMembers()
	var staying []raft.Server
	var reserved []string
	for _, s := range voters {
		switch {
		case !slices.Contains(stopping, string(s.ID)):
			staying = append(staying, s)
		case s.ID != target:
			reserved = append(reserved, string(s.ID))
		}
	}
	if len(reserved) == 0 {
		return nil
	}
	left := len(staying) - len(ms.silentAmong(ctx, staying))
	if majority := len(voters)/2 + 1; left < majority {
		return metasrv.ErrQuorumAtRisk.With("the stop of %s is reserved. Without member %s, it would leave %d of %d voters, but the majority is %d. "+
			"Wait for the restart, or end the reservation: metactl member ok-to-stop %s --release",
			strings.Join(reserved, " and "), target, left, len(voters), majority, shell.Arg(reserved[0]))
	}
	return nil
}

// HoldMembers keeps the members from changing until release is called. It returns
// ErrConfigurationChanged unless their configuration has the given index.
func (n *Node) HoldMembers(ctx context.Context, index uint64) (release func(), err error) {
	c, unlock, err := n.members.beginChange(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkConfigurationIndex(MemberChangeOptions{At: index}); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}
