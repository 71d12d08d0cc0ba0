package raftfsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// TLSFailure describes a member that is reachable, but whose connections fail with a TLS error.
type TLSFailure struct {
	// Member is the remote member. Its ID is empty if only the address is known.
	Member Server
	// Err is the TLS error, which identifies the certificate and its problem.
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

// tlsError returns the TLS error of the latest request to addr, or nil.
func (pc *peerClient) tlsError(addr string) error {
	err := pc.client.TLSError(addr)
	if errors.Is(err, peernet.ErrNeedsTLS) {
		return fmt.Errorf("%s tells %s: %w", addr, pc.id, err)
	}
	return err
}
