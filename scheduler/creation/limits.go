package creation

import (
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// checkLimits is catalog.CheckLimits, but returns ErrNotReady if the cluster version is about to
// rise, as in a new cluster. Clients retry that error.
func checkLimits(v state.View, options map[string]string, stored []byte) error {
	err := catalog.CheckLimits(v, options, stored)
	if !errors.Is(err, metasrv.ErrClusterVersion) {
		return err
	}
	for _, m := range machine.Members(v) {
		if machine.CommandVersion(m) < catalog.LimitsMinVersion {
			return err
		}
	}
	return metasrv.ErrNotReady.With("limits need cluster version %d. The cluster has version %d, and will rise to the needed version",
		catalog.LimitsMinVersion, v.ClusterVersion())
}
