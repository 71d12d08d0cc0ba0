package heartbeat

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// process sends a heartbeat as node 1 every second, until it is stopped.
type process struct {
	session *Session
	stop    chan struct{}
	ended   chan error
}

func (c *cluster) run(t *testing.T, nonce uint64) *process {
	p := &process{session: c.session(t), stop: make(chan struct{}), ended: make(chan error, 1)}
	mustBeat(t, p.session, firstBeat(1, nonce))
	go func() {
		for sequence := uint64(2); ; sequence++ {
			select {
			case <-time.After(time.Second):
			case <-p.stop:
				p.ended <- nil
				return
			}
			if _, err := p.session.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Sequence: sequence}); err != nil {
				p.ended <- err
				return
			}
		}
	}()
	return p
}

// end stops the heartbeats, and returns the error that the process has got, if any.
func (p *process) end() error {
	close(p.stop)
	return <-p.ended
}

// A second process with the id of a node doesn't end the first one while that one sends heartbeats.
// It replaces the first one as soon as that one is gone.
func TestNewcomerWaitsForItsPredecessor(t *testing.T) {
	for _, test := range []struct {
		name string
		// leave ends the first process. If it is nil, the process stays.
		leave func(*cluster, *process) error
		waits time.Duration
	}{
		{name: "it beats"},
		{name: "its stream ended", leave: func(_ *cluster, p *process) error {
			defer p.session.Close()
			return p.end()
		}},
		{name: "it is silent", leave: func(_ *cluster, p *process) error { return p.end() }, waits: 2 * time.Second},
		{name: "a new metasrv leader has not heard it", leave: func(c *cluster, p *process) error {
			defer c.lead(t, 2)
			return p.end()
		}, waits: 2 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				first := c.run(t, 1)
				time.Sleep(10 * time.Second)
				synctest.Wait()
				if test.leave != nil {
					if err := test.leave(c, first); err != nil {
						t.Fatal(err)
					}
				}
				began := time.Now()
				_, err := c.session(t).HandleBeat(t.Context(), firstBeat(1, 2))
				if test.leave != nil {
					if waited := time.Since(began); err != nil || waited != test.waits {
						t.Errorf("the next process waited %s, want %s: %v", waited, test.waits, err)
					}
					return
				}
				want := "another process runs as node 1, at 127.0.0.1:4001. Start this process with a node id of its own, or stop the other process first"
				if !errors.Is(err, metasrv.ErrNodeIDTaken) || err.Error() != want {
					t.Errorf("got %v", err)
				}
				time.Sleep(5 * time.Second)
				if err := first.end(); err != nil {
					t.Errorf("the first process was ended: %v", err)
				}
			})
		})
	}
}

// If two processes wait for a silent one, only one of them replaces it.
func TestOneOfTwoNewcomersIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		mustBeat(t, c.session(t), firstBeat(1, 1))
		errs := make(chan error, 2)
		for nonce := range uint64(2) {
			s := c.session(t)
			go func() {
				_, err := s.HandleBeat(t.Context(), firstBeat(1, nonce+2))
				errs <- err
			}()
		}
		taken, refused := <-errs, <-errs
		if taken != nil { // the refused process may get its response first
			taken, refused = refused, taken
		}
		if taken != nil || !errors.Is(refused, metasrv.ErrNodeIDTaken) {
			t.Errorf("got %v and %v", taken, refused)
		}
	})
}

// The last heartbeat of a killed process may be handled after its successor has connected. A
// metasrv leader that was paused reads both at the same time.
func TestLastBeatOfAPredecessorRefusesNobody(t *testing.T) {
	for _, readDelay := range []time.Duration{0, 400 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			old := c.session(t)
			mustBeat(t, old, firstBeat(1, 1))
			time.Sleep(time.Second)
			ended := make(chan error, 1)
			next := c.session(t)
			go func() {
				_, err := next.HandleBeat(t.Context(), firstBeat(1, 2))
				ended <- err
			}()
			pause := time.Second / nodes.TakeoverPollsPerHeartbeat
			time.Sleep(pause - time.Millisecond)
			mustBeat(t, old, &metasrvpb.HeartbeatRequest{Sequence: 2})
			c.tracker.TickWithReadDelay(readDelay)
			time.Sleep(2*time.Millisecond + readDelay) // the new process checks the old one
			old.Close()
			if err := <-ended; err != nil {
				t.Errorf("the next process is refused: %v", err)
			}
		})
	}
}
