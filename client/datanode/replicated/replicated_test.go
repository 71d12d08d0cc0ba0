package replicated

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestEachWriteIsAppliedOnceUnderFaults(t *testing.T) {
	simulateBothKinds(t, 2, func(t *testing.T, c *cluster) {
		random := rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))
		pause := func() { time.Sleep(time.Duration(random.IntN(8000)) * time.Millisecond) }
		hold := func(from string, to ...string) {
			for _, host := range to {
				c.net.Hold(from, host)
			}
			pause()
			for _, host := range to {
				c.net.Release(from, host)
			}
		}
		faults := []func(n, other *node){
			func(n, _ *node) { c.kill(n); pause(); c.start(n) },
			func(n, _ *node) { n.stop(); pause(); c.start(n) },
			func(n, _ *node) { c.kill(n); n.dir = t.TempDir(); c.start(n) },
			func(n, _ *node) { c.net.Cut(n.ip); pause(); c.net.Heal(n.ip) },
			func(n, _ *node) { hold(n.ip, frontendHost, memberHost) },
			func(n, other *node) { hold(n.ip, other.ip, memberHost) },
			func(n, other *node) { c.net.Cut(memberHost); hold(n.ip, other.ip); pause(); c.net.Heal(memberHost) },
		}
		c.underLoad(700*time.Millisecond, func() {
			for _, i := range random.Perm(2 * len(faults)) {
				nodes := random.Perm(3)
				t.Logf("fault %d on node %d", i%len(faults), nodes[0]+1)
				faults[i%len(faults)](c.nodes[nodes[0]], c.nodes[nodes[1]])
				time.Sleep(2 * time.Second)
				c.awaitInSync()
			}
		})
	})
}

func TestRollingRestart(t *testing.T) {
	simulate(t, 3, func(t *testing.T, c *cluster) {
		slowest := c.underLoad(50*time.Millisecond, func() {
			for _, n := range c.nodes {
				n.stop()
				time.Sleep(time.Second)
				c.start(n)
				c.awaitInSync()
			}
		})
		if slowest > 500*time.Millisecond {
			t.Errorf("a write took %s", slowest)
		}
	})
}

func TestLongOutageOfMetasrv(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 2, func(t *testing.T, c *cluster) {
		c.underLoad(time.Second, func() {})
		c.net.Cut(memberHost)
		if slowest := c.underLoad(20*time.Second, func() { time.Sleep(15 * time.Minute) }); slowest > 0 {
			t.Errorf("a write waited for %s", slowest)
		}
	})
}

func TestErrorsAreNotRetried(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		write := func(table string, value []byte) error {
			_, err := c.Write(t.Context(), table, "k", value)
			return err
		}
		c.must(write("t", nil))
		began := time.Now()
		for want, err := range map[error]error{
			ErrRefused:                 write("t", []byte("refuse")),
			metasrv.ErrTableNotFound:   write("other", nil),
			metasrv.ErrInvalidArgument: write("t", make([]byte, MaxWriteBytes)),
			metasrv.ErrTableExists:     c.CreateTable(t.Context(), frontend.KeyValueTable("t", 1, 1)),
		} {
			if !errors.Is(err, want) || time.Since(began) > time.Second {
				t.Errorf("got %v after %s, want %v", err, time.Since(began), want)
			}
		}
	})
}

func TestCreationAvoidsAnUnreachableNode(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.net.Refuse(frontendHost, c.nodes[0].ip)
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("two", 3, 2)))
		if err := c.CreateTable(t.Context(), frontend.KeyValueTable("three", 1, 3)); err == nil || !strings.Contains(err.Error(), "node 1 can't be reached at") {
			t.Errorf("a table that needs the node: %v", err)
		}
	})
}

// One node starts on a copy of its folder while the others are down. After the recovery, the others
// must give their later writes up.
func TestRecoveryOnAnOldFolder(t *testing.T) {
	for _, kept := range []int{0, 3} {
		t.Run(fmt.Sprint(kept, " writes"), func(t *testing.T) {
			simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
				survivor, image := c.nodes[0], t.TempDir()
				c.count(kept, nil)
				c.must(os.CopyFS(image, os.DirFS(survivor.dir)))
				c.count(5, nil)
				for _, n := range c.nodes {
					c.kill(n)
				}
				survivor.dir = image
				c.start(survivor)
				time.Sleep(15 * time.Second)
				list, err := c.Metasrv().Cluster().ListRegions(t.Context(), &metasrvpb.ListRegionsRequest{})
				c.must(err)
				request := &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{list.Regions[0].RegionId}, AcceptDataLoss: true}
				resp, err := c.Metasrv().Cluster().RecoverRegions(t.Context(), request)
				if c.must(err); !resp.Regions[0].Recovered || resp.Regions[0].LostWrites != 5 {
					t.Fatal(resp)
				}
				c.count(1, nil)
				c.start(c.nodes[1])
				c.start(c.nodes[2])
				c.awaitInSync()
				survivor.stop()
				if got := c.count(1, nil); got != fmt.Sprint(kept+2) {
					t.Errorf("the next leader counts %s, want %d", got, kept+2)
				}
			})
		})
	}
}

// After a restore, metasrv distinguishes the copies of a data folder by this number.
func TestFolderRecordsEachIncarnation(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		stored := func() uint64 {
			var identity struct {
				Incarnation uint64 `json:"incarnation"`
			}
			data, err := os.ReadFile(filepath.Join(n.dir, "node.json"))
			c.must(cmp.Or(err, json.Unmarshal(data, &identity)))
			return identity.Incarnation
		}
		first := stored()
		c.kill(n)
		c.start(n)
		time.Sleep(5 * time.Second)
		if second := stored(); first == 0 || second <= first {
			t.Errorf("the folder had incarnation %d, and has %d after a restart", first, second)
		}
	})
}

func TestIdleRegionForgetsItsWriteIDs(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		var clients sync.WaitGroup
		for range 80 {
			clients.Go(func() { c.count(10, nil) })
		}
		clients.Wait()
		for _, kept := range []bool{true, false} {
			time.Sleep(35 * time.Second)
			for _, n := range c.nodes {
				if size := c.metric(n, "write_ids_bytes"); (size > 0) != kept {
					t.Errorf("node %d has %d bytes of write ids", n.id, size)
				}
			}
		}
	})
}

func TestPacedWritesSurviveAFailover(t *testing.T) {
	simulateWith(t, onDisk, 4, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		c.kill(c.nodes[0])
		var clients sync.WaitGroup
		for i := range 64 {
			clients.Go(func() {
				for _, want := range []string{"1", "2", "3"} {
					if got, err := c.Write(t.Context(), "t", fmt.Sprint(i), nil); string(got) != want {
						t.Errorf("got %q (%v), want %s", got, err, want)
					}
				}
			})
			time.Sleep(time.Millisecond)
		}
		if clients.Wait(); c.metric(c.nodes[1], "paced_groups_total")+c.metric(c.nodes[2], "paced_groups_total") == 0 {
			t.Error("no write was paced")
		}
	})
}
