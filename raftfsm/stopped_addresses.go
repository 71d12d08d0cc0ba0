package raftfsm

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// AddressChange holds a member's id and its old and new raft addresses.
type AddressChange struct {
	ID, From, To string
}

// SetAddresses stores new raft addresses for the cluster's members, effective at this member's next
// start. The callback receives the current members and returns their new addresses. Neither the log
// nor the state is modified: see address_overrides.go.
func (o StoppedMember) SetAddresses(change func(known []Server) ([]AddressChange, error)) (err error) {
	if o.LogStore, err = o.logKind(); err != nil {
		return err
	}
	return o.withStorage(func(st *storage) error {
		known, err := st.loggedConfigurations()
		if err != nil {
			return err
		}
		var members []Server
		for _, s := range known[len(known)-1].Servers {
			members = append(members, Server{ID: string(s.ID), RaftAddr: string(s.Address)})
		}
		changes, err := change(members)
		if err != nil {
			return err
		}
		moved := make(addressOverrideMap)
		for _, c := range changes {
			if c.From != c.To {
				moved[c.ID] = addressOverride{From: addressesOf(known, c.ID, c.To), To: c.To}
			}
		}
		return st.file.edit(func(f *memberFile) { f.Moved = moved })
	})
}

// loggedConfigurations returns the raft configuration in the checkpoint, followed by all later ones
// in the log.
func (st *storage) loggedConfigurations() ([]raft.Configuration, error) {
	known := []raft.Configuration{st.fsm.Applied.Load().Configuration}
	last, err := st.store.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := st.fsm.Applied.Index() + 1; i <= last; i++ {
		var entry raft.Log
		if err := st.store.GetLog(i, &entry); err != nil {
			return nil, err
		}
		if entry.Type == raft.LogConfiguration {
			known = append(known, raft.DecodeConfiguration(entry.Data))
		}
	}
	if len(known[len(known)-1].Servers) == 0 {
		return nil, errors.New("this member has not been part of a cluster yet: start it with the new addresses")
	}
	return known, nil
}

// addressesOf returns the distinct addresses of member id in configs, other than excludedAddr.
func addressesOf(configs []raft.Configuration, id, excludedAddr string) []string {
	var addrs []string
	for _, c := range configs {
		if s, found := findServer(c, id); found && string(s.Address) != excludedAddr && !slices.Contains(addrs, string(s.Address)) {
			addrs = append(addrs, string(s.Address))
		}
	}
	return addrs
}
