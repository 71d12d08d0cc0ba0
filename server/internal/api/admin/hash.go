package admin

import (
	"context"
	"maps"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Hash returns this member's state hashes at the current and at earlier log indexes, for
// consistency checks.
func (s *MaintenanceService) Hash(context.Context, *metasrvpb.HashRequest) (*metasrvpb.HashResponse, error) {
	status, hashes := s.member.Status(), s.member.Hashes()
	resp := &metasrvpb.HashResponse{
		Header:        &metasrvpb.ResponseHeader{Revision: status.Revision},
		Present:       &metasrvpb.StateHash{Index: hashes.Index, Hash: hashes.Hash},
		Build:         hashes.Build,
		ComparedIndex: status.ComparedIndex,
		Split:         status.Split,
	}
	for _, index := range slices.Sorted(maps.Keys(hashes.Earlier)) {
		resp.Earlier = append(resp.Earlier, &metasrvpb.StateHash{Index: index, Hash: hashes.Earlier[index]})
	}
	return resp, nil
}
