package transport

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// pipelineFixture is a pipeline of a leader in term 1 to a follower that the test plays.
type pipelineFixture struct {
	t                *testing.T
	leader, follower *Transport
	pipeline         raft.AppendPipeline
}

func withPipeline(t *testing.T, test func(f *pipelineFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &pipelineFixture{t: t}
		f.leader, f.follower = testTransports(t, 10*time.Second)
		f.leader.SetTerm(func() uint64 { return 1 })
		f.leader.FastestRoundTrip = func(raft.ServerID) time.Duration { return 30 * time.Millisecond }
		var err error
		if f.pipeline, err = f.leader.AppendEntriesPipeline("b", "b:1"); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.pipeline.Close() }()
		test(f)
	})
}

// send sends the entry at index, which has size bytes.
func (f *pipelineFixture) send(index uint64, size int) error {
	req := &raft.AppendEntriesRequest{
		Term: 1, PrevLogEntry: index - 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: index, Term: 1, Data: make([]byte, size)}},
	}
	_, err := f.pipeline.AppendEntries(req, nil)
	return err
}

// respond responds to the follower's next request, and returns that request.
func (f *pipelineFixture) respond(success bool, err error) *raft.AppendEntriesRequest {
	rpc := <-f.follower.Consumer()
	rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: success}, err)
	req, _ := rpc.Command.(*raft.AppendEntriesRequest)
	return req
}

// hashicorp/raft#612: after a refusal, raft reads no more responses, but may still send.
func TestSendsAfterARefusalDoNotHang(t *testing.T) {
	withPipeline(t, func(f *pipelineFixture) {
		for index := range uint64(3) {
			if err := f.send(index+1, 1); err != nil {
				f.t.Fatal(err)
			}
		}
		f.respond(false, nil)
		if (<-f.pipeline.Consumer()).Response().Success {
			f.t.Error("the refusal has become a success")
		}
		synctest.Wait()
		began := time.Now()
		for index := range uint64(3 * maxInFlight) {
			if err := f.send(index+4, 1); !errors.Is(err, raft.ErrPipelineShutdown) {
				f.t.Fatalf("a send after the refusal: %v", err)
			}
		}
		if took := time.Since(began); took > 0 {
			f.t.Errorf("the sends took %s", took)
		}
	})
}

// Raft looks only at the response of a pipelined request, and not at its error. It would also
// count a failed request as contact with the follower.
func TestFailedRequestIsNoAcknowledgement(t *testing.T) {
	withPipeline(t, func(f *pipelineFixture) {
		if err := f.send(1, 1); err != nil {
			f.t.Fatal(err)
		}
		f.respond(true, errors.New("the write has failed"))
		time.Sleep(time.Second)
		if len(f.pipeline.Consumer()) > 0 || f.leader.Progress("b").Stored.Last != 0 {
			f.t.Error("raft got a response, or the entry counts as stored")
		}
		if err := f.send(2, 1); !errors.Is(err, raft.ErrPipelineShutdown) {
			f.t.Errorf("a send after the failure: %v", err)
		}
	})
}

func TestRequestsInFlightAreLimited(t *testing.T) {
	for _, test := range []struct{ size, want int }{{1, maxInFlight/2 + 1}, {MaxAppendBytes / 2, 2}} {
		withPipeline(t, func(f *pipelineFixture) {
			go func() {
				for index := uint64(1); f.send(index, test.size) == nil; index++ {
					continue
				}
			}()
			time.Sleep(time.Second)
			if got := int(f.leader.Progress("b").Sent); got < 2 || got > test.want {
				f.t.Errorf("%d requests of %d bytes are in flight, want 2 to %d", got, test.size, test.want)
			}
		})
	}
}

// A follower that responds to some requests and then to no more has stalled.
func TestStallAfterAResponseIsNoticed(t *testing.T) {
	withPipeline(t, func(f *pipelineFixture) {
		if err := errors.Join(f.send(1, 1), f.send(2, 1)); err != nil {
			f.t.Fatal(err)
		}
		time.Sleep(time.Second)
		f.respond(true, nil)
		time.Sleep(2 * time.Second)
		if p := f.leader.Progress("b"); p.UnansweredFor(1) != 2*time.Second || p.PendingFor() != 2*time.Second {
			f.t.Errorf("unanswered for %s, and pending for %s", p.UnansweredFor(1), p.PendingFor())
		}
	})
}

func TestAnnouncedCommitCoversOnlySentEntries(t *testing.T) {
	withPipeline(t, func(f *pipelineFixture) {
		if err := f.send(5, 1); err != nil {
			f.t.Fatal(err)
		}
		f.respond(true, nil)
		f.leader.AnnounceCommit(9)
		if req := f.respond(true, nil); req.LeaderCommitIndex != 5 || req.PrevLogEntry != 5 || req.PrevLogTerm != 1 {
			f.t.Errorf("the follower got %+v", req)
		}
		f.leader.AnnounceCommit(10)
		f.expectNoRequest("without news")
	})
}

// A newer leader may have committed other entries at the same indexes.
func TestCommitsOfANewerTermAreNotAnnounced(t *testing.T) {
	withPipeline(t, func(f *pipelineFixture) {
		if err := f.send(5, 1); err != nil {
			f.t.Fatal(err)
		}
		f.respond(true, nil)
		f.leader.SetTerm(func() uint64 { return 2 })
		f.leader.AnnounceCommit(5)
		f.expectNoRequest("of a past term")
	})
}

func (f *pipelineFixture) expectNoRequest(what string) {
	select {
	case rpc := <-f.follower.Consumer():
		f.t.Errorf("the follower got a request %s: %+v", what, rpc.Command)
	case <-time.After(time.Second):
	}
}

// A healthy follower responds one round trip after each request, whatever the gaps between them
// are.
func TestBurstAfterAPauseKeepsThePipeline(t *testing.T) {
	withPipeline(t, func(f *pipelineFixture) {
		const roundTrip, requests = 80 * time.Millisecond, 40
		f.leader.FastestRoundTrip = func(raft.ServerID) time.Duration { return roundTrip }
		sentAt := make(chan time.Time, requests)
		go func() {
			defer close(sentAt)
			pause := roundTrip - 5*time.Millisecond
			for index := range uint64(requests) {
				if err := f.send(index+1, 100); err != nil {
					f.t.Errorf("request %d: %v", index+1, err)
					return
				}
				sentAt <- time.Now()
				time.Sleep(pause)
				pause = roundTrip / 16
			}
		}()
		for at := range sentAt {
			time.Sleep(time.Until(at.Add(roundTrip)))
			f.respond(true, nil)
		}
	})
}
