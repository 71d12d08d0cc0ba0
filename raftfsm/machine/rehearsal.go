package machine

import (
	"slices"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	rehearsalKey = SystemPrefix + "rehearsal"
	// rehearsalVersion is the cluster version of a rehearsal. An earlier build would ignore the
	// mark, so it must refuse the state.
	rehearsalVersion = 6
)

// IsRehearsal reports whether v was restored as a copy beside the original cluster. A rehearsal
// must not touch what belongs to the original. The result doesn't change within an incarnation.
func IsRehearsal(v Getter) bool {
	_, marked := v.Get(rehearsalKey)
	return marked
}

// OriginalAddrs returns the raft and gRPC addresses of the original's members if v is a rehearsal.
func OriginalAddrs(v Getter) []string {
	record := &storagepb.Rehearsal{}
	readRecord(v, rehearsalKey, record)
	return record.GetOriginalAddrs()
}

// markRehearsal sets or removes the mark. It must run before the member records are deleted.
func markRehearsal(t *tx, opts RestoreOptions) {
	switch {
	case opts.Rehearsal:
		addrs := OriginalAddrs(t) // not empty if the backup comes from a rehearsal
		for _, m := range Members(t) {
			addrs = append(addrs, m.GetRaftAddr(), m.GetGrpcAddr())
		}
		addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" })
		slices.Sort(addrs)
		t.Put(rehearsalKey, state.Encode(&storagepb.Rehearsal{OriginalAddrs: slices.Compact(addrs)}))
		t.version = max(t.version, rehearsalVersion)
	case !opts.KeepIDs:
		t.Delete(rehearsalKey)
	}
}
