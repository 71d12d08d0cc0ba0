package heartbeat

import "testing"

// A node without leases gets no pushes, so changes of its tables must not wake its stream.
func TestNodeWithoutLeasesIsNotWoken(t *testing.T) {
	for _, keepsLeases := range []bool{false, true} {
		s, first := newCluster(t).session(t), leaseBeat(1)
		first.Node.KeepsLeases = keepsLeases
		mustBeat(t, s, first)
		if woken := s.Wake() != nil; woken != keepsLeases {
			t.Errorf("the node keeps leases: %t, and is woken: %t", keepsLeases, woken)
		}
	}
}
