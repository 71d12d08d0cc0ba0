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

// Each member publishes the highest command version that its build supports. The replicated cluster
// version is the highest version that all members support. It never decreases, and every entry
// carries it. Commands that need a higher version are rejected before they reach the log. This
// allows rolling upgrades, and rollbacks until the last member is upgraded.

// versionGate rejects commands that are too new, and members that are too old, for the cluster
// version.
type versionGate struct {
	commandVersion uint32
	fsm            *fsm.FSM
	group          *raftGroup
}

// commonVersion returns the highest command version that all members support, according to their
// published records. A member without a record is assumed to support only the first version.
func (vg *versionGate) commonVersion() uint32 {
	version := vg.commandVersion
	for _, server := range vg.group.configuration().Servers {
		record, _ := vg.group.publishedRecord(string(server.ID))
		version = min(version, machine.CommandVersion(record))
	}
	return version
}

// checkProposal returns ErrClusterVersion if p needs a command version that some member doesn't
// support. It returns ErrNotReady if the cluster version just hasn't been raised yet, as right
// after a bootstrap or an upgrade.
func (vg *versionGate) checkProposal(p *state.Proposal) error {
	kind := p.Kind
	current, since := vg.fsm.Applied.Position().Version, vg.fsm.RequiredVersion(p)
	switch {
	case since == 0:
		return metasrv.ErrClusterVersion.With("%s is unknown to this version of metasrv", kind)
	case since <= current:
		return nil
	}
	below, silent := vg.membersBelowVersion(since)
	if len(below) == 0 {
		return metasrv.ErrNotReady.With("%s needs cluster version %d. The cluster has version %d, and will rise to the needed version%s", kind, since, current, silent)
	}
	return metasrv.ErrClusterVersion.With("%s needs cluster version %d, but the cluster has version %d. The version rises when every member runs a build "+
		"that knows it. Upgrade %s", kind, since, current, strings.Join(below, ", "))
}

// membersBelowVersion returns a description of each member that doesn't support version. The second
// result is a phrase for an error message that lists the members whose version is still unknown.
func (vg *versionGate) membersBelowVersion(version uint32) (below []string, unpublishedSuffix string) {
	var names []string
	for _, server := range vg.group.configuration().Servers {
		record, published := vg.group.publishedRecord(string(server.ID))
		switch {
		case !published:
			names = append(names, string(server.ID))
		case machine.CommandVersion(record) < version:
			below = append(below, fmt.Sprintf("member %s (version %q)", server.ID, record.GetVersion()))
		}
	}
	if len(names) > 0 {
		unpublishedSuffix = " as soon as member " + strings.Join(names, ", ") + " has told its version"
	}
	return below, unpublishedSuffix
}

// checkVersion returns an error if this build is too old for the given cluster version.
func (c *Config) checkVersion(cluster uint32) error {
	if cluster <= c.CommandVersion {
		return nil
	}
	return fmt.Errorf("member %s can't take part in the cluster: %w", c.MemberID,
		&machine.TooOldError{Need: cluster, Known: c.CommandVersion})
}

// checkMember returns an error if the command version of member is lower than the cluster version.
func (vg *versionGate) checkMember(member *storagepb.MemberRecord) error {
	current := vg.fsm.Applied.Position().Version
	if known := machine.CommandVersion(member); known < current {
		return fmt.Errorf("member %s can't take part in the cluster: %w", member.GetId(), &machine.TooOldError{Need: current, Known: known})
	}
	return nil
}
