package checkpoint

import (
	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// State is the complete state of the member at one log index.
type State struct {
	View *machine.View
	// Configuration is the raft configuration in effect at that log index.
	Configuration      raft.Configuration
	ConfigurationIndex uint64
}

// Index returns the index of the last entry that the state contains.
func (s *State) Index() uint64 { return s.View.Position().Index }

// meta returns the meta record that describes s in checkpoints and snapshots.
func (s *State) meta() *storagepb.ImageMeta {
	pos := s.View.Position()
	return &storagepb.ImageMeta{
		Version:            snapshot.Version,
		Index:              pos.Index,
		Term:               pos.Term,
		Revision:           pos.Revision,
		LeaderTimeMs:       uint64(pos.Now),
		Configuration:      raft.EncodeConfiguration(s.Configuration),
		ConfigurationIndex: s.ConfigurationIndex,
		StateHash:          s.View.Hash(),
	}
}

// ConfigurationOf returns the raft configuration in a meta record.
func ConfigurationOf(meta *storagepb.ImageMeta) raft.Configuration {
	if len(meta.Configuration) == 0 {
		return raft.Configuration{}
	}
	return raft.DecodeConfiguration(meta.Configuration)
}
