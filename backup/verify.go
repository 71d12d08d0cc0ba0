package backup

import (
	"fmt"
	"io"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// Info describes a verified backup.
type Info struct {
	// ClusterID and Incarnation identify the cluster. Incarnation is 0 until the cluster is
	// restored or recovered.
	ClusterID, Incarnation uint64
	Revision               uint64
	// Index and Term are the index and term of the last raft entry in the state.
	Index, Term uint64
	Keys        uint64
	// Hash is the hash of the state. Members with the same state have the same hash.
	Hash  uint64
	Bytes int64
}

// Verify reads a whole backup and validates it as a restore would: checksum, state hash and version
// compatibility. It streams the data, so it needs little memory.
func Verify(r io.Reader) (Info, error) {
	counted := &countingReader{r: r}
	var meta *storagepb.ImageMeta
	var hash machine.Hasher
	err := snapshot.Read(counted, func(m *storagepb.ImageMeta) error {
		meta = m
		if m.ClusterVersion > machine.EntryVersion {
			return &machine.TooOldError{Need: m.ClusterVersion, Known: machine.EntryVersion}
		}
		return nil
	}, func(key, value []byte) error {
		hash.Add(key, value)
		return nil
	})
	if err != nil {
		return Info{}, err
	}
	sum := hash.SumAt(machine.PositionOf(meta))
	if err := machine.CheckHash(meta, sum); err != nil {
		return Info{}, fmt.Errorf("%w: %w", snapshot.ErrDamaged, err)
	}
	return Info{
		ClusterID: meta.ClusterId, Incarnation: meta.ClusterIncarnation, Revision: meta.Revision, Index: meta.Index, Term: meta.Term,
		Keys: meta.Keys, Hash: sum, Bytes: counted.n,
	}, nil
}

// countingReader counts the bytes that are read.
type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}
