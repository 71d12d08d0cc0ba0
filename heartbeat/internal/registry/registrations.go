package registry

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Registrations caches decoded node registrations, to speed up the many lookups during table
// creation. It is not safe for concurrent use.
type Registrations struct {
	cache map[metasrv.NodeID]*cachedRegistration
}

// cachedRegistration pairs an encoded node record with its decoded form. Stored records are
// immutable, so a pointer comparison validates the entry.
type cachedRegistration struct {
	key     string
	record  []byte
	decoded metasrv.Registration
}

// Of is a cached version of [Registration].
func (r *Registrations) Of(v state.View, id metasrv.NodeID) (metasrv.Registration, bool) {
	k := r.cache[id]
	if k == nil {
		k = &cachedRegistration{key: NodeKey(id)}
	}
	record, ok := v.Get(k.key)
	if !ok {
		delete(r.cache, id)
		return metasrv.Registration{}, false
	}
	if len(k.record) == 0 || len(record) != len(k.record) || &record[0] != &k.record[0] {
		k.record, k.decoded = record, RegistrationIn(record)
		if r.cache == nil {
			r.cache = make(map[metasrv.NodeID]*cachedRegistration)
		}
		r.cache[id] = k
	}
	return withGroupWriter(v, id, k.decoded), true
}
