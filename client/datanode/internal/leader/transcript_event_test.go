package leader

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// event has the words of a line of a transcript that no method has taken yet.
type event struct {
	t     *testing.T
	words []string
}

func (e *event) has(word string) bool {
	i := slices.Index(e.words, word)
	if i >= 0 {
		e.words = slices.Delete(e.words, i, i+1)
	}
	return i >= 0
}

// value takes the word key=VALUE, and returns VALUE or "".
func (e *event) value(key string) string {
	for _, word := range e.words {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			e.has(word)
			return value
		}
	}
	return ""
}

func (e *event) check(_ int, err error) {
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *event) number(key string, n uint64) uint64 {
	if value := e.value(key); value != "" {
		e.check(fmt.Sscan(value, &n))
	}
	return n
}

func (e *event) position(key string, p Position) Position {
	if value := e.value(key); value != "" {
		e.check(fmt.Sscanf(value, "%d.%d", &p.Epoch, &p.Seq))
	}
	return p
}

func (e *event) duration(key string) time.Duration {
	value := e.value(key)
	if value == "" {
		return 0
	}
	d, err := time.ParseDuration(value)
	e.check(0, err)
	return d
}

func (e *event) list(key string) (ids []uint64) {
	for part := range strings.FieldsFuncSeq(e.value(key), func(r rune) bool { return r == ',' }) {
		var id uint64
		e.check(fmt.Sscan(part, &id))
		ids = append(ids, id)
	}
	return ids
}

func (e *event) config(epoch uint64) *metasrvpb.RegionConfig {
	c := &metasrvpb.RegionConfig{
		LeaderEpoch: epoch, LeaderReplicaId: 1, ConfVersion: e.number("version", 1), MinInSyncReplicas: uint32(e.number("min", 1)),
		Lineage: &metasrvpb.Lineage{Sealed: e.has("sealed")},
	}
	for _, role := range []string{"in-sync", "eligible", "out-of-sync", "learner"} {
		for _, id := range e.list(role) {
			peer := &metasrvpb.Peer{Id: id, Addr: fmt.Sprintf("node-%d", id)}
			c.Replicas = append(c.Replicas, &metasrvpb.ReplicaConfig{
				ReplicaId: id, Peer: peer, InSync: role == "in-sync" || role == "eligible", Eligible: role == "eligible", Learner: role == "learner",
			})
		}
	}
	return c
}
