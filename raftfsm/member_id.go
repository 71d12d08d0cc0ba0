package raftfsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/metasrv/metasrv/internal/memberid"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// NewMemberID returns name with a random suffix. With ClusterAuto, each new data folder gets such
// an id, so that it can't vote as an earlier member of the same name.
func NewMemberID(name string) string { return memberid.New(name, uint32(randomID()>>32)) }

// StoredMemberID returns the id with which a member has run on dir with ClusterAuto, or "".
func StoredMemberID(dir string) string {
	var f memberFile
	content, err := os.ReadFile(filepath.Join(dir, memberFileName))
	if err != nil || json.Unmarshal(content, &f) != nil {
		return "" // Open reports a damaged file
	}
	return f.MemberID
}

// checkIdentity returns an error if the folder belongs to an unexpected cluster, or to a rehearsal
// that advertises an address of the original. With ClusterAuto, it stores the member's id, which
// the configuration lacks.
func (st *storage) checkIdentity() error {
	if found := cmp.Or(machine.ClusterID(&st.fsm.Applied), st.file.ClusterID); st.cfg.isUnexpectedCluster(found) {
		return &UnexpectedClusterError{Found: found, Expected: st.cfg.ExpectedClusterID}
	}
	for _, addr := range machine.OriginalAddrs(&st.fsm.Applied) {
		if addr == st.cfg.Member.GetRaftAddr() || addr == st.cfg.Member.GetGrpcAddr() {
			return fmt.Errorf("the data belongs to a rehearsal, but the member advertises %s, an address of the original cluster. "+
				"Give it its own --grpc-addr and --raft-addr, and check --advertise-grpc-addr and --advertise-raft-addr", addr)
		}
	}
	if st.cfg.InitialClusterState != ClusterAuto || st.file.MemberID != "" {
		return nil
	}
	return st.file.edit(func(f *memberFile) { f.MemberID = st.cfg.MemberID })
}
