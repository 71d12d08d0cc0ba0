package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// feed keeps the position and the time of each write. The value or query "conflict" is refused with
// that code, and "large" has a result beyond the limit.
type feed map[string][]change

type change struct {
	Position datanode.Position
	Time     time.Time
}

var _ WriteApplier = feed{}

func inFeeds(*cluster) func(context.Context, Config) error {
	return runnerOf(func(datanode.ReplicaInfo) feed { return feed{} })
}

func (f feed) Apply(string, []byte) ([]byte, error) { return nil, errors.New("not ApplyWrite") }
func (f feed) Snapshot(w io.Writer) error           { return json.NewEncoder(w).Encode(f) }
func (f feed) Restore(r io.Reader) error            { return json.NewDecoder(r).Decode(&f) }

func (f feed) ApplyWrite(w Write) ([]byte, error) {
	if len(w.Value) == 0 {
		f[w.Key] = append(f[w.Key], change{w.Position, w.Time})
	}
	return f.Query(w.Key, w.Value)
}

func (f feed) Query(key string, query []byte) ([]byte, error) {
	switch string(query) {
	case "conflict":
		return nil, fmt.Errorf("key %s: %w", key, WithCode("conflict", errors.New("it has changed")))
	case "large":
		return make([]byte, maxMessageBytes+1), nil
	}
	return json.Marshal(f[key])
}

func (f feed) CopyKeys(from StateMachine, keep func(string) bool) error {
	maps.Copy(f, from.(feed))
	maps.DeleteFunc(f, func(key string, _ []change) bool { return !keep(key) })
	return nil
}

func TestWritesHaveRisingPositionsAndTheirTimesOnAllReplicas(t *testing.T) {
	simulateWith(t, inFeeds, 1, func(t *testing.T, c *cluster) {
		var times []time.Time
		write := func() string {
			times = append(times, time.Now())
			return c.count(1, nil)
		}
		write()
		write()
		c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
		c.awaitRepaired()
		write()
		c.await(c.Metasrv().MergeRegions(t.Context(), c.firstRegion("t"), 0))
		c.awaitRepaired()
		last := write()
		var changes []change
		c.must(json.Unmarshal([]byte(last), &changes))
		for i, at := range times {
			if late := changes[i].Time.Sub(at); late < -time.Millisecond || late > time.Second {
				t.Errorf("write %d has the time %s, want %s", i, changes[i].Time, at)
			}
		}
		for i := 1; i < len(changes); i++ {
			previous := changes[i-1].Position
			if own := changes[i].Position; own.Compare(previous) <= 0 {
				t.Errorf("the position %v follows %v", own, previous)
			}
		}
		c.kill(c.nodes[0])
		c.start(c.nodes[0]) // it replays its log
		c.wantOnEachNode(last)
	})
}

func wantConflict(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrRefused) || CodeOf(err) != "conflict" || err.Error() != "key k: it has changed" {
		t.Errorf("got %q with the code %q", err, CodeOf(err))
	}
}

func TestRefusalKeepsItsCode(t *testing.T) {
	simulateWith(t, inFeeds, 1, func(t *testing.T, c *cluster) {
		_, err := c.Write(t.Context(), "t", "k", []byte("conflict"))
		wantConflict(t, err)
		for _, read := range []readFunc{c.Read, c.ReadFromFollower} {
			_, err = read(t.Context(), "t", "k", []byte("conflict"))
			wantConflict(t, err)
		}

		leader, _ := c.rolesOfFirstRegion()
		db := c.interceptWrites(func(request *datanodepb.WriteRequest, send func() error) error {
			err := send()
			if request.GetRoute().GetNodeId() != uint64(leader.id) {
				return err
			}
			c.kill(leader) // the next leader has only the recorded refusal
			return metasrv.ErrNotReady
		})
		defer db.Close()
		_, err = db.Write(t.Context(), "t", "k", []byte("conflict"))
		wantConflict(t, err)
	})
}

func TestNoMessagePassesForACode(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		text := rapid.StringOf(rapid.SampledFrom([]rune("a" + codeMark)))
		message := text.Draw(t, "message")
		refusal := WithCode(text.Draw(t, "code"), errors.New(message))
		if got := decodeRefusal(encodeRefusal(refusal)); got.Error() != message || CodeOf(got) != CodeOf(refusal) {
			t.Errorf("got %q with the code %q", got, CodeOf(got))
		}
	})
}

func TestLargeResultIsRefusedWithItsLimit(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, inFeeds, 1, func(t *testing.T, c *cluster) {
		want := func(kind, err error) {
			t.Helper()
			if !errors.Is(err, kind) || !strings.HasSuffix(err.Error(), "and the limit is 67108864") {
				t.Errorf("got %v, want %v with the limit", err, kind)
			}
		}
		_, err := c.Read(t.Context(), "t", "k", []byte("large"))
		want(ErrRefused, err)
		c.count(1, nil) // it opens the stream
		_, err = c.Write(t.Context(), "t", "k", []byte("large"))
		want(ErrResultLost, err)
		unary := c.releasedClient()
		defer unary.Close()
		_, err = unary.Write(t.Context(), "t", "k", []byte("large"))
		want(ErrResultLost, err)
	})
}

func TestClientManagesTheTablesOfItsSchema(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		wantTables := func(db *Client, want ...string) {
			t.Helper()
			if got, err := db.ListTables(t.Context()); err != nil || !slices.Equal(got, want) {
				t.Errorf("got the tables %q (%v), want %q", got, err, want)
			}
		}
		other := c.InSchema(metasrv.DefaultCatalog, "other")
		c.must(other.CreateSchema(t.Context()))
		c.must(other.CreateSchema(t.Context()))
		c.must(other.CreateTable(t.Context(), frontend.KeyValueTable("u", 2, 3)))
		c.must(other.CreateTable(t.Context(), frontend.KeyRangeTable("t", 3)))
		wantTables(c.Client, "t")
		wantTables(other, "t", "u")

		c.count(2, nil)
		if got, err := other.Write(t.Context(), "t", "k", nil); string(got) != "1" {
			t.Errorf("wrote %q (%v) in the other schema, want 1", got, err)
		}
		for row, err := range other.Scan(t.Context(), "t", "", "") {
			if string(row.Value) != "1" {
				t.Errorf("scanned %q (%v) in the other schema, want 1", row.Value, err)
			}
		}
		c.must(other.DropTable(t.Context(), "t"))
		if _, err := other.Read(t.Context(), "t", "k", nil); !errors.Is(err, metasrv.ErrTableNotFound) {
			t.Errorf("a read of the dropped table has got %v", err)
		}
		wantTables(c.Client, "t")
		wantTables(other, "u")
	})
}

func TestClientsShareTheirMetrics(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		registry := prometheus.NewRegistry()
		own := c.clientConfig(c.net.Host("10.0.0.201"))
		for _, value := range []string{"", "refuse"} {
			db, err := ClientConfig{Metasrv: own, DialOptions: own.DialOptions, Metrics: registry}.NewClient()
			c.must(err)
			_, _ = db.Write(t.Context(), "t", "k", []byte(value))
			c.must(db.Close())
		}
		if got := c.metricIn(registry, clientMetricPrefix+"attempts_total", "write"); got != 2 {
			t.Errorf("got %d attempts, want 2", got)
		}
		for _, result := range []string{"ok", "refused"} {
			if got := c.metricIn(registry, clientMetricPrefix+"request_duration_seconds", "write", result); got != 1 {
				t.Errorf("%d writes have the result %s, want 1", got, result)
			}
		}
	})
}
