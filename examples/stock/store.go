package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// Data version 2 adds the command "add", and refuses negative counts.
var dataVersions = datanode.DataVersions{Lowest: 1, Highest: 2}

// store has the count of each item in one region.
type store struct {
	version uint32
	counts  map[string]int
}

func newStore(datanode.ReplicaInfo) *store { return &store{counts: map[string]int{}} }

var _ replicated.VersionedMachine = (*store)(nil)

func (s *store) SetDataVersion(version uint32) { s.version = version }

// Apply executes "set N" or "add N".
func (s *store) Apply(item string, command []byte) ([]byte, error) {
	var verb string
	var count int
	if _, err := fmt.Sscan(string(command), &verb, &count); err != nil {
		return nil, err
	}
	if verb == "add" && s.version >= 2 {
		count += s.counts[item]
	} else if verb != "set" {
		return nil, fmt.Errorf("unknown command %q", verb)
	}
	if count < 0 && s.version >= 2 {
		return nil, fmt.Errorf("the count of %s would be %d", item, count)
	}
	s.counts[item] = count
	return nil, nil
}

func (s *store) Query(item string, _ []byte) ([]byte, error) {
	return fmt.Append(nil, s.counts[item]), nil
}

func (s *store) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(s.counts) }

func (s *store) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&s.counts) }
