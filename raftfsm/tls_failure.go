package raftfsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// TLSFailure is another member that this member reaches, but can't talk to because of TLS.
type TLSFailure struct {
	// Member has no id if this member knows only its address.
	Member Server
	// Err names the certificate, and what is wrong with it.
	Err error
}

// tlsFailures returns the members whose latest request has failed because of TLS.
func (pc *peerClient) tlsFailures(peers []Server) (failures []TLSFailure) {
	for _, s := range peers {
		err := pc.tlsError(s.RaftAddr)
		if err == nil {
			continue
		}
		if i := slices.IndexFunc(pc.initialCluster, func(f Server) bool { return f.RaftAddr == s.RaftAddr }); s.ID == "" && i >= 0 {
			s = pc.initialCluster[i]
		}
		failures = append(failures, TLSFailure{s, err})
	}
	return failures
}

// tlsError returns why the latest request to an address has failed because of TLS, or nil.
func (pc *peerClient) tlsError(addr string) error {
	err := pc.client.TLSError(addr)
	if errors.Is(err, peernet.ErrNeedsTLS) {
		return fmt.Errorf("%s tells %s: %w", addr, pc.id, err)
	}
	return err
}
