package heartbeat

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Registrations caches decoded registrations. The commands that create tables use it, because each
// of them asks for many nodes. It is not safe for concurrent use.
type Registrations struct {
	known map[metasrv.NodeID]*cachedRegistration
}

// cachedRegistration is a cached registration. Stored records are never modified, so a record at
// the same address has the same content.
type cachedRegistration struct {
	key     string
	record  []byte
	decoded metasrv.Registration
}

// Of returns the same as the function Registration.
func (r *Registrations) Of(v state.View, id metasrv.NodeID) (metasrv.Registration, bool) {
	k := r.known[id]
	if k == nil {
		k = &cachedRegistration{key: nodeKey(id)}
	}
	record, ok := v.Get(k.key)
	if !ok {
		delete(r.known, id)
		return metasrv.Registration{}, false
	}
	if len(k.record) == 0 || len(record) != len(k.record) || &record[0] != &k.record[0] {
		k.record, k.decoded = record, RegistrationIn(record)
		if r.known == nil {
			r.known = make(map[metasrv.NodeID]*cachedRegistration)
		}
		r.known[id] = k
	}
	return withWriter(v, id, k.decoded), true
}
