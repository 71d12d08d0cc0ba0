package sim

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// If a member loses the other members, but not its clients, its watches continue at another member,
// and so do the observers of elections. The member can be a follower or the metasrv leader.
func TestWatchLeavesAMemberThatIsCutOff(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		put(t, c.library, "first")
		var events atomic.Int64
		elected := make([]atomic.Value, len(c.members)) // for each observer, the value of the candidate
		ctx, cancel := context.WithCancel(t.Context())
		watches := make(chan error, 2*len(c.members))
		for i, m := range c.members {
			watching := c.newLibraryOf(m.grpc(), c.others(m)[0].grpc())
			defer func() { _ = watching.Close() }()
			go func() {
				watches <- watching.WatchStore(ctx, &metasrvpb.WatchRequest{Key: []byte{0}, RangeEnd: []byte{0}},
					func(u client.Update[*metasrvpb.WatchEvent]) error {
						events.Add(int64(len(u.Events)))
						return nil
					})
			}()
			go func() {
				watches <- watching.ObserveElection(ctx, "office", func(candidate *metasrvpb.ElectedCandidate) error {
					elected[i].Store(string(candidate.GetValue()))
					return nil
				})
			}()
		}
		time.Sleep(10 * time.Second) // all members have told their versions, which elections need
		for i, m := range c.members {
			release := c.hold(m, true, true, false)
			time.Sleep(5 * time.Second) // all earlier messages have arrived, and another member leads
			want := int64(len(c.members) * (i + 2))
			put(t, c.library, m.id)
			holder := elect(t, c.library, m.id)
			const limit = 20 * time.Second
			uninformed := func() (n int) {
				for k := range elected {
					if elected[k].Load() != m.id {
						n++
					}
				}
				return n
			}
			for began := time.Now(); events.Load() < want || uninformed() > 0; time.Sleep(100 * time.Millisecond) {
				if time.Since(began) > limit {
					t.Fatalf("%s after a write and an election, while member %s is cut off, %d watches and %d observers have not told of them",
						limit, m.id, want-events.Load(), uninformed())
				}
			}
			if err := holder.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			release()
			time.Sleep(10 * time.Second)
		}
		cancel()
		for range 2 * len(c.members) {
			<-watches
		}
	})
}

// elect has a new holder elected with a value. The caller must close the holder.
func elect(t *testing.T, cl *client.Client, value string) *client.Holder {
	t.Helper()
	holder, err := cl.OpenHolder(t.Context(), client.HolderConfig{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := holder.Campaign(t.Context(), "office", []byte(value)); err != nil {
		t.Fatal(err)
	}
	return holder
}
