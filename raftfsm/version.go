package raftfsm

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Every build knows the command versions up to its own version, which its member publishes. The
// replicated cluster version is the highest version that all members know. It only rises, and every
// entry carries it. A command of a later version is refused before it reaches the log. So members
// can be upgraded one after the other. Until the last member is upgraded, each one can go back to
// its earlier build.

// versionGate refuses commands and members that don't fit the cluster version.
type versionGate struct {
	commandVersion uint32
	fsm            *fsm.FSM
	group          *raftGroup
}

// commonVersion returns the highest command version that every member of the raft configuration
// knows, by the records that they have published. A member without a record counts as knowing only
// the first version.
func (vg *versionGate) commonVersion() uint32 {
	version := vg.commandVersion
	for _, server := range vg.group.configuration().Servers {
		record, _ := vg.group.publishedMember(string(server.ID))
		version = min(version, machine.CommandVersion(record))
	}
	return version
}

// checkProposal returns ErrClusterVersion if a member doesn't know a kind of command yet, or
// something in its payload. It returns ErrNotReady if the cluster version is about to rise: in the
// first moments of a cluster, or after the last upgrade.
func (vg *versionGate) checkProposal(p *state.Proposal) error {
	kind := p.Kind
	current, since := vg.fsm.Applied.Position().Version, vg.fsm.RequiredVersion(p)
	switch {
	case since == 0:
		return metasrv.ErrClusterVersion.With("%s is unknown to this version of metasrv", kind)
	case since <= current:
		return nil
	}
	below, silent := vg.membersBelow(since)
	if len(below) == 0 {
		return metasrv.ErrNotReady.With("%s needs cluster version %d. The cluster has version %d, and will rise to the needed version%s", kind, since, current, silent)
	}
	return metasrv.ErrClusterVersion.With("%s needs cluster version %d, but the cluster has version %d. The version rises when every member runs a build "+
		"that knows it. Upgrade %s", kind, since, current, strings.Join(below, ", "))
}

// membersBelow returns the members that don't know a version. silent is the part of an error
// message that names the members that have not published their version yet.
func (vg *versionGate) membersBelow(version uint32) (below []string, silent string) {
	var names []string
	for _, server := range vg.group.configuration().Servers {
		record, published := vg.group.publishedMember(string(server.ID))
		switch {
		case !published:
			names = append(names, string(server.ID))
		case machine.CommandVersion(record) < version:
			below = append(below, fmt.Sprintf("member %s (version %q)", server.ID, record.GetVersion()))
		}
	}
	if len(names) > 0 {
		silent = " as soon as member " + strings.Join(names, ", ") + " has told its version"
	}
	return below, silent
}

// checkVersion returns an error if this build is too old for a cluster version.
func (c *Config) checkVersion(cluster uint32) error {
	if cluster <= c.CommandVersion {
		return nil
	}
	return fmt.Errorf("member %s can't take part in the cluster: %w", c.MemberID,
		&machine.TooOldError{Need: cluster, Known: c.CommandVersion})
}

// checkMember returns an error if a member that publishes its record is too old for the cluster.
func (vg *versionGate) checkMember(member *storagepb.MemberRecord) error {
	current := vg.fsm.Applied.Position().Version
	if known := machine.CommandVersion(member); known < current {
		return fmt.Errorf("member %s can't take part in the cluster: %w", member.GetId(), &machine.TooOldError{Need: current, Known: known})
	}
	return nil
}
