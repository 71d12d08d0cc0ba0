package datanode

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// learn returns an instruction that adds learner 12 to a region.
func learn(region, epoch, conf uint64) *metasrvpb.AddLearner {
	return &metasrvpb.AddLearner{ReplicaId: 12, Table: testTable, Config: &metasrvpb.RegionConfig{
		RegionId: region, LeaderEpoch: epoch, ConfVersion: conf, LeaderReplicaId: 11,
		Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: 11, InSync: true}, {ReplicaId: 12, Learner: true}},
	}}
}

func (s *Service) addLearner(ctx context.Context, i *metasrvpb.AddLearner) error {
	return s.Instruct(ctx, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_AddLearner{AddLearner: i}})
}

// TestDamagedLeftover checks that a learner replaces a damaged replica that was removed from the
// region. metasrv can't have it dropped, because damaged replicas are not reported. A replica that
// can be read must stay until metasrv has it dropped.
func TestDamagedLeftover(t *testing.T) {
	t.Parallel()
	region := uint64(testRegion)
	other := func(replica, epoch uint64) *metasrvpb.AddLearner {
		i := learn(region, epoch, 9)
		i.ReplicaId, i.Config.Replicas[1].ReplicaId = replica, replica
		return i
	}
	both := other(13, 3)
	both.Config.Replicas = append(both.Config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: 12})
	for name, c := range map[string]struct {
		instruction *metasrvpb.AddLearner
		whole       bool
		replaced    bool
	}{
		"a later replica":             {other(13, 3), false, true},
		"the other one can be read":   {other(13, 3), true, false},
		"an earlier replica":          {other(10, 3), false, false},
		"both belong to the region":   {both, false, false},
		"an instruction from earlier": {other(13, 2), false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestService(t)
			s.Open()
			for _, i := range []*metasrvpb.AddLearner{learn(region, 3, 5), learn(region+1, 3, 5)} { // the second closes the file of the first
				if err := s.addLearner(t.Context(), i); err != nil {
					t.Fatal(err)
				}
			}
			r, err := s.store.Replica(testRegion)
			if err != nil {
				t.Fatal(err)
			}
			if !c.whole {
				if err := os.WriteFile(filepath.Join(s.store.Path(), r.File()), []byte(strings.Repeat("damaged ", 4096)), 0o600); err != nil {
					t.Fatal(err)
				}
				if err := r.UpdateState(t.Context(), func(*store.State) error { return nil }); !errors.Is(err, store.ErrDamaged) {
					t.Fatalf("%v, want ErrDamaged", err)
				}
			}
			err = s.addLearner(t.Context(), c.instruction)
			now, e := s.store.Replica(testRegion)
			if e != nil {
				t.Fatal(e)
			}
			if replaced := err == nil && uint64(now.ID()) == c.instruction.GetReplicaId() && now.DamageError() == nil; replaced != c.replaced || !replaced && now != r {
				t.Errorf("replica %s is there, %v; replaced: %t, want %t", now.ID(), err, replaced, c.replaced)
			}
		})
	}
}

// TestLateAddLearner checks which damaged replicas an AddLearner creates again. It replaces a
// damaged learner. It must not replace a replica that was more than a learner, or that has a newer
// state than the instruction.
func TestLateAddLearner(t *testing.T) {
	t.Parallel()
	region := uint64(testRegion)
	for name, c := range map[string]struct {
		becomes func(s *store.State)
		late    *metasrvpb.AddLearner
		anew    bool
	}{
		"a learner":                         {func(*store.State) {}, learn(region, 3, 5), true},
		"a learner, instructed anew":        {func(*store.State) {}, learn(region, 3, 6), true},
		"a learner of another epoch by now": {func(s *store.State) { s.LeaderEpoch = 4 }, learn(region, 3, 6), false},
		"a follower": {func(s *store.State) {
			s.Role, s.ConfVersion = followerRole, 6
		}, learn(region, 3, 6), false},
		"a follower, by a newer instruction": {func(s *store.State) { s.Role = followerRole }, learn(region, 4, 1), false},
		"a region leader":                    {func(s *store.State) { s.Role = leaderRole }, learn(region, 3, 5), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestService(t)
			s.Open()
			if err := s.addLearner(t.Context(), learn(region, 3, 5)); err != nil {
				t.Fatal(err)
			}
			r, err := s.store.Replica(testRegion)
			if err != nil {
				t.Fatal(err)
			}
			change := func(s *store.State) error { c.becomes(s); return nil }
			if err := r.UpdateState(t.Context(), change); err != nil {
				t.Fatal(err)
			}
			// Using another replica closes the file of the first replica.
			if err := s.addLearner(t.Context(), learn(region+1, 3, 5)); err != nil {
				t.Fatal(err)
			}
			path := filepath.Join(s.store.Path(), r.File())
			if err := os.WriteFile(path, []byte(strings.Repeat("damaged ", 4096)), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := r.UpdateState(t.Context(), change); !errors.Is(err, store.ErrDamaged) {
				t.Fatalf("%v, want ErrDamaged", err)
			}
			err = s.addLearner(t.Context(), c.late)
			now, e := s.store.Replica(testRegion)
			if e != nil {
				t.Fatal(e)
			}
			if anew := err == nil && now.DamageError() == nil; anew != c.anew {
				t.Errorf("made anew: %t, %v; want %t", anew, err, c.anew)
			}
			if c.anew != (now != r) {
				t.Errorf("another replica: %t, want %t", now != r, c.anew)
			}
		})
	}
}
