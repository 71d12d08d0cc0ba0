package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// wideKey has wideRows further rows in a scan of counters, which exceed heldBackBytes by some
// pages.
const wideKey, wideRows, fillerBytes = "m-wide", 80, 1 << 20

// mediumKey takes several pages, but would fit into one.
const mediumKey, mediumRows = "m-medium", 10

// yieldFiller yields the further rows of a key. They begin with their number and the key's count.
func yieldFiller(key string, count int, yield func(string, []byte) bool) bool {
	rows := map[string]int{wideKey: wideRows, mediumKey: mediumRows}[key]
	if rows == 0 {
		return true
	}
	value := make([]byte, fillerBytes)
	for i := range rows {
		copy(value, fillerLabel(i, count))
		if !yield(key, value) {
			return false
		}
	}
	return true
}

func fillerLabel(row, count int) string { return fmt.Sprintf("row %03d of %03d", row, count) }

func (c *cluster) writeAroundWideKey() {
	for _, key := range []string{"a", wideKey, "z"} {
		c.must(c.writeKey(key))
	}
}

// scanWideKey checks that a scan returns the rows of writeAroundWideKey. It calls meanwhile at the
// first row of the wide key, whose last pages are still unread then.
func (c *cluster) scanWideKey(db *Client, meanwhile func()) error {
	want := []string{"a 1", wideKey + " 1"}
	for i := range wideRows {
		want = append(want, wideKey+" "+fillerLabel(i, 1))
	}
	want = append(want, "z 1")
	var got []string
	for row, err := range db.Scan(c.t.Context(), "t", "", "") {
		if err != nil {
			return err
		}
		label, _, _ := bytes.Cut(row.Value, []byte{0})
		if got = append(got, row.Key+" "+string(label)); len(got) == 2 {
			meanwhile()
		}
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		return fmt.Errorf("got the rows %q", got)
	}
	return nil
}

func TestScanReturnsALargeKeyAsOfOneMoment(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, c *cluster) {
		c.writeAroundWideKey()
		c.must(c.scanWideKey(c.Client, func() { c.must(c.writeKey(wideKey)) }))
	}
	t.Run("disk", func(t *testing.T) { simulateWith(t, onDisk, 2, test) })
	t.Run("memory", func(t *testing.T) {
		suite.Simulation(t)
		simulate(t, 1, test)
	})
	t.Run("shared", func(t *testing.T) {
		suite.Simulation(t)
		simulateShared(t, 2, func(t *testing.T, c *sharedCluster) { test(t, c.cluster) })
	})
}

func TestScanOfALargeKeyGoesOn(t *testing.T) {
	suite.Simulation(t)
	t.Parallel()
	for name, meanwhile := range map[string]func(*cluster){
		"after a failover": func(c *cluster) { c.kill(c.leaderOf(0)) },
		"after a stop":     func(c *cluster) { c.leaderOf(0).stop() },
		"after a split":    func(c *cluster) { c.await(c.Metasrv().SplitRegion(c.t.Context(), c.firstRegion("t"))) },
		"after a drain": func(c *cluster) {
			c.start(c.newNode())
			time.Sleep(3 * time.Second)
			c.drain(c.leaderOf(0))
		},
		"after a restore of metasrv": func(c *cluster) { c.restore(c.backUp()) },
		"at 80 ms":                   func(c *cluster) { c.delayAllLinks(80 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			simulateWith(t, onDisk, 1, func(_ *testing.T, c *cluster) {
				c.writeAroundWideKey()
				c.must(c.scanWideKey(c.Client, func() { meanwhile(c) }))
			})
		})
	}
}

func TestScanMixesNoStatesOfALargeKey(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.writeAroundWideKey()
		err := c.scanWideKey(c.Client, func() {
			c.must(c.writeKey(wideKey))
			c.kill(c.leaderOf(0))
		})
		if !errors.Is(err, ErrKeyChanged) {
			t.Errorf("got %v, want ErrKeyChanged", err)
		}
	})
}

func TestScanReadsAMediumKeyWithoutItsCursor(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(*cluster, *datanodepb.ScanRequest){
		"from a released datanode": func(_ *cluster, request *datanodepb.ScanRequest) { request.WithinKey = nil },
		"while it keeps changing": func(c *cluster, request *datanodepb.ScanRequest) {
			request.WithinKey.CursorId = 0
			c.must(c.writeKey(mediumKey))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, c *cluster) {
				c.must(errors.Join(c.writeKey(mediumKey), c.writeKey("z")))
				db := c.clientWith(func(request proto.Message) {
					if scan, ok := request.(*datanodepb.ScanRequest); ok && scan.GetWithinKey().GetRows() > 0 {
						disturb(c, scan)
					}
				})
				defer db.Close()
				var rows []Row
				for row, err := range db.Scan(t.Context(), "t", "", "z") {
					c.must(err)
					rows = append(rows, row)
				}
				if len(rows) != 1+mediumRows {
					t.Fatalf("got %d rows, want %d", len(rows), 1+mediumRows)
				}
				count, _ := strconv.Atoi(string(rows[0].Value))
				for i, row := range rows[1:] {
					if !bytes.HasPrefix(row.Value, []byte(fillerLabel(i, count))) {
						t.Errorf("got %.20q, want %s", row.Value, fillerLabel(i, count))
					}
				}
			})
		})
	}
}

func TestScannerMustKeepItsRangeAndOrder(t *testing.T) {
	for keys, isRight := range map[string]bool{"b b c": true, "a b": false, "b d": false, "c b": false} {
		scan := func(_, _ string, yield func(string, []byte) bool) error {
			for key := range strings.FieldsSeq(keys) {
				if !yield(key, nil) {
					break
				}
			}
			return nil
		}
		request := &datanodepb.ScanRequest{Start: []byte("b"), End: []byte("d")}
		if _, _, err := new(process).scanPage(t.Context(), scannedState{scan: scan}, request); errors.Is(err, ErrRefused) == isRight {
			t.Errorf("the keys %q have got %v", keys, err)
		}
	}
}

func TestReleasedClientLearnsTheLimitOfAPage(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.writeAroundWideKey()
		released := c.releasedClient()
		defer released.Close()
		if err := c.scanWideKey(released, func() {}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "67108864") {
			t.Errorf("got %v, want a refusal with the limit", err)
		}
	})
}

func TestCursorsAreBoundedForTheNode(t *testing.T) {
	suite.Simulation(t)
	for name, scansSnapshot := range map[string]bool{"engine": true, "state machine": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var cursors keyCursors
				var running int
				scan := func(start, _ string, yield func(string, []byte) bool) error {
					running++
					defer func() { running-- }()
					yieldFiller(start, 1, yield)
					return nil
				}
				closed, closeState := context.WithCancel(t.Context())
				defer closeState()
				state := scannedState{scan: scan, closed: closed, scansSnapshot: scansSnapshot}
				request := &datanodepb.ScanRequest{Route: &datanode.Route{}, Start: []byte(wideKey), WithinKey: &datanodepb.KeyPosition{}}
				for range 2 * maxCursors {
					if _, _, err := cursors.page(t.Context(), state, request); err != nil {
						t.Fatal(err)
					}
					if running > maxCursors || running > 0 && !scansSnapshot {
						t.Fatalf("%d scans are paused", running)
					}
					if copied := cursors.copiedBytes.Load(); copied > maxCopyBytes+(maxCursors+1)*(keyPageBytes+fillerBytes) {
						t.Fatalf("the cursors have copied %d bytes", copied)
					}
				}
				time.Sleep(cursorIdleTime + time.Second)
				if cursors.take(func(*keyCursor) bool { return true }) != nil {
					t.Error("a cursor has not expired")
				}
				if copied := cursors.copiedBytes.Load(); copied != 0 {
					t.Errorf("closed cursors keep %d bytes", copied)
				}
			})
		})
	}
}
