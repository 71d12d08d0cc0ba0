package raftfsm

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// A membership change must leave a majority of voters that respond and have disk space.

// checkQuorumAfterRemoval returns ErrQuorumAtRisk if removing the given voter would lose the
// quorum, or leave too few voters to tolerate a failure.
func (ms *membership) checkQuorumAfterRemoval(ctx context.Context, c *membershipTx, removed raft.Server, allowed RemoveMemberOptions) error {
	remaining := c.votersWithout(removed.ID)
	if len(remaining) == 0 {
		return metasrv.ErrQuorumAtRisk.With("member %s is the only voter. Promote another member first", removed.ID)
	}
	if err := ms.checkReservedStops(ctx, remaining, removed.ID); err != nil {
		return err
	}
	if len(remaining) == minVoters-1 && !allowed.Shrink && ms.isReachable(ctx, removed) {
		return metasrv.ErrQuorumAtRisk.With("without member %s the cluster has %d voters, and the loss of one more stops writes. "+
			"Add and promote another member first, or allow it with --shrink", removed.ID, len(remaining))
	}
	if allowed.Force {
		return nil
	}
	silent := ms.silentAmong(ctx, remaining)
	live, need := len(remaining)-len(silent), len(remaining)/2+1
	if live >= need {
		return ms.checkDiskSpaceAfterRemoval(ctx, removed, need)
	}
	return metasrv.ErrQuorumAtRisk.With("without member %s the cluster has %d voters and needs %d of them, but only %d answer (silent: %s). "+
		"Writes would stop. Start the silent members again, or remove one of them first", removed.ID, len(remaining), need, live, strings.Join(silent, ", "))
}

// silentAmong returns the ids of the servers that don't respond at their addresses as members of
// this cluster.
func (ms *membership) silentAmong(ctx context.Context, servers []raft.Server) (silent []string) {
	var asked []Server
	for _, s := range servers {
		if string(s.ID) != ms.id || !slices.Contains(ms.group.configuration().Servers, s) {
			asked = append(asked, Server{ID: string(s.ID), RaftAddr: string(s.Address)})
		}
	}
	for i, resp := range ms.peers.fetchClusterInfos(ctx, asked) {
		if resp.GetMemberId() != asked[i].ID || resp.GetClusterId() != ms.self.identity().Cluster {
			silent = append(silent, asked[i].ID)
		}
	}
	return silent
}

// checkDiskSpaceAfterRemoval returns ErrQuorumAtRisk if removing the given voter would leave less
// than a quorum of voters with free disk space.
func (ms *membership) checkDiskSpaceAfterRemoval(ctx context.Context, removed raft.Server, quorum int) error {
	voters := ms.group.voters()
	responses := ms.peers.fetchStatuses(ctx, voters, false)
	able, full := 0, []string{}
	for _, s := range voters {
		if s.ID == removed.ID {
			continue
		}
		space := ms.disk.Level()
		if string(s.ID) != ms.id {
			resp := responses[s.ID]
			if resp == nil {
				continue
			}
			space = diskLevelOf(resp)
		}
		if space == disk.LevelOK {
			able++
		} else {
			full = append(full, string(s.ID))
		}
	}
	if able >= quorum || len(full) == 0 {
		return nil
	}
	return metasrv.ErrQuorumAtRisk.With("without member %s, writes need %d voters with free disk space, but only %d have it (full: %s). "+
		"Free some space there, or remove a full member first", removed.ID, quorum, able, strings.Join(full, ", "))
}

// checkMemberDiskSpace returns ErrDiskFull if the disk of a member is full.
func (ms *membership) checkMemberDiskSpace(ctx context.Context, s raft.Server) error {
	response, err := ms.peers.client.Call(ctx, string(s.Address), ms.peers.termRequest(string(s.ID)))
	if err == nil && diskLevelOf(response.GetTerm()) != disk.LevelOK {
		return metasrv.ErrDiskFull.With("the disk of member %s is full, and writes would wait for it if it voted. Free some space there first", s.ID)
	}
	return nil
}

// isReachable reports whether a server responds as a member of this cluster.
func (ms *membership) isReachable(ctx context.Context, s raft.Server) bool {
	if string(s.ID) == ms.id {
		return true
	}
	resp := ms.peers.fetchClusterInfo(ctx, string(s.Address))
	return resp.GetMemberId() == string(s.ID) && resp.GetClusterId() == ms.self.identity().Cluster
}
