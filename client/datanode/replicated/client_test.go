package replicated

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// interceptWrites returns a client that calls intercept in place of each attempt of a write.
func (c *cluster) interceptWrites(intercept func(request *datanodepb.WriteRequest, send func() error) error) *Client {
	cfg := c.clientConfig(c.net.Host("10.0.0.201"))
	db, err := NewClient(cfg, append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			if write, ok := request.(*datanodepb.WriteRequest); ok {
				return intercept(write, func() error { return call(context.WithoutCancel(ctx), method, request, reply, conn) })
			}
			return call(ctx, method, request, reply, conn, o...)
		}))...)
	c.must(err)
	return db
}

// The first attempt of a write arrives again and again. The frontend's clock may be wrong.
func TestDelayedAttemptIsAppliedOnce(t *testing.T) {
	suite.Simulation(t)
	for _, lead := range []time.Duration{0, -time.Hour, 9 * time.Second, 70 * time.Second} {
		t.Run(lead.String(), func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, c *cluster) {
				var deliver func() error
				db := c.interceptWrites(func(_ *datanodepb.WriteRequest, send func() error) error {
					if deliver == nil {
						deliver = send
						return status.Error(codes.DeadlineExceeded, "no response")
					}
					return send()
				})
				defer db.Close()
				leader, _ := c.rolesOfFirstRegion()
				db.clocks.ahead = map[uint64]int64{uint64(leader.id): lead.Milliseconds()}
				if _, err := db.Write(t.Context(), "t", "k", nil); (err != nil) != (lead > maxClockLead) {
					t.Errorf("the write has returned %v", err)
				}
				for range 4 {
					time.Sleep(31 * time.Second)
					_, err := db.Write(t.Context(), "t", "other", nil)
					c.must(err)
					deliver()
				}
				if got, err := c.Read(t.Context(), "t", "k", nil); string(got) != "1" {
					t.Errorf("one increment reads %q (%v)", got, err)
				}
			})
		})
	}
}

func TestScanGoesOnThroughASplitAndAFailover(t *testing.T) {
	simulateBothKinds(t, 2, func(t *testing.T, c *cluster) {
		ranges := frontend.KeyValueTable("ranges", 1, 3)
		ranges.PartitionRule = nil
		c.must(c.CreateTable(t.Context(), ranges))
		for _, table := range []string{"t", "ranges"} {
			var keys []string
			for i := range 60 {
				keys = append(keys, fmt.Sprintf("%02d%999s", i, ""))
				_, err := c.Write(t.Context(), table, keys[i], nil)
				c.must(err)
			}
			scan := func(start, end string, want []string, after map[int]func()) {
				var got []string
				for row, err := range c.Scan(t.Context(), table, start, end) {
					c.must(err)
					if got = append(got, row.Key); after[len(got)] != nil {
						after[len(got)]()
					}
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s from %.2q to %.2q: got %.2q", table, start, end, got)
				}
			}
			scan("", "", keys, map[int]func(){
				1: func() { c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion(table))) },
				2: func() { c.kill(c.nodes[0]) },
			})
			scan(keys[7], keys[52], keys[7:52], nil)
			scan("5", "4", nil, nil)
			c.start(c.nodes[0])
			c.awaitRepaired()
		}
		for range c.Scan(t.Context(), "ranges", "", "") {
			break // a further call of the loop's body would panic
		}
	})
}

func TestReadFromFollower(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		read := func(want string) {
			began := time.Now()
			if got, err := c.ReadFromFollower(t.Context(), "t", "k", nil); string(got) != want || time.Since(began) > 0 {
				t.Errorf("got %q (%v) after %s, want %s", got, err, time.Since(began), want)
			}
		}
		for range 3 {
			count, err := c.Write(t.Context(), "t", "k", nil)
			c.must(err)
			read(string(count))
		}
		time.Sleep(3 * time.Second)
		leader, followers := c.rolesOfFirstRegion()
		c.net.Cut(leader.ip)
		read("3")
		served := func(n *node) int { return c.metric(n, "request_duration_seconds", "follower_read", "ok") }
		if served(followers[0])+served(followers[1]) == 0 {
			t.Error("no follower has counted a read")
		}
	})
}
