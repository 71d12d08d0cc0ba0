package replicated

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/checksum"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const hashFileName, hashFileFormat = "hash", "%d %x\n"

// Hasher is a StateMachine that metactl region verify can compare. A Scanner needs no Hash.
type Hasher interface {
	// Hash returns the same bytes for equal states. It runs like Snapshot.
	Hash() ([]byte, error)
}

// hashFile has the last hash of a replica's state.
type hashFile struct {
	path string
	// mu is held to change last.
	mu   sync.Mutex
	last atomic.Pointer[datanode.StateHash]
}

// load reads the file. Without an intact one, the replica has no hash.
func (f *hashFile) load(path string) {
	f.path = path
	file, _ := os.ReadFile(path)
	data, _ := checksum.Text.Verify(ownerOf(path), file, func(file []byte) bool { return bytes.Equal(encodeHash(decodeHash(file)), file) })
	f.last.Store(new(decodeHash(data)))
}

func encodeHash(h datanode.StateHash) []byte { return fmt.Appendf(nil, hashFileFormat, h.Seq, h.Sum) }

// decodeHash returns zero if data is no hash.
func decodeHash(data []byte) (h datanode.StateHash) {
	if _, err := fmt.Sscanf(string(data), hashFileFormat, &h.Seq, &h.Sum); err != nil || len(h.Sum) != sha256.Size {
		return datanode.StateHash{}
	}
	return h
}

// ownerOf returns the name of the replica's folder that has the file at path.
func ownerOf(path string) string { return filepath.Base(filepath.Dir(path)) }

// writeText replaces a text file in the folder of a replica, and adds its checksum.
func writeText(path string, text []byte) error {
	return datanode.WriteFile(path, checksum.Text.Add(ownerOf(path), text))
}

// store keeps h, unless a later hash has finished first. A zero h removes the hash.
func (f *hashFile) store(h datanode.StateHash) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if h.Seq != 0 && h.Seq < f.last.Load().Seq {
		return nil
	}
	f.last.Store(&h)
	if h.Sum == nil {
		return os.RemoveAll(f.path)
	}
	return writeText(f.path, encodeHash(h))
}

// StartHash implements datanode.Verifier.
func (r *replica) StartHash(ctx context.Context, route *datanode.Route) (uint64, error) {
	if !r.s.hashes {
		return 0, fmt.Errorf("%w: the state machine has neither the method Hash nor Scan", errors.ErrUnsupported)
	}
	end, err := r.appendSchemaEntry(ctx, route, forHash)
	if err == nil {
		r.settle(ctx, end)
	}
	return end.Seq, err
}

// LastHash implements datanode.Verifier.
func (r *replica) LastHash() datanode.StateHash { return *r.lastHash.last.Load() }

// wantsHash reports whether the entries that were just applied end with a new request for a hash.
func (r *replica) wantsHash(entries []*datanodepb.Entry) bool {
	return entries[len(entries)-1].GetHashState() && r.applied().Seq > r.LastHash().Seq
}

// recordHash computes and stores the hash of the state at entry seq.
func (r *replica) recordHash(seq uint64, compute func() ([]byte, error)) {
	h := datanode.StateHash{Seq: seq}
	h.Err = r.guard("Hash", func() error {
		data, err := compute()
		if err == nil {
			sum := sha256.Sum256(data)
			h.Sum = sum[:]
		}
		return err
	})
	if r.ctx.Err() != nil {
		return
	}
	if err := r.lastHash.store(h); err != nil {
		r.logger.Warn("the hash of the state was not saved", "error", err)
	}
}

func hashRows(scan func(start, end string, yield func(string, []byte) bool) error) ([]byte, error) {
	sum := sha256.New()
	err := scan("", "", func(key string, value []byte) bool {
		fmt.Fprintf(sum, "%d %d %s", len(key), len(value), key)
		sum.Write(value)
		return true
	})
	return sum.Sum(nil), err
}
