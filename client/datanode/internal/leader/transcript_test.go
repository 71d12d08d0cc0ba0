package leader

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var update = flag.Bool("update", false, "write the output into the transcripts")

// TestTranscripts runs the events in testdata, and compares the indented lines with the output.
// DESIGN.md lists the events.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got, err := runTranscript(t, string(want))
			if err != nil {
				t.Fatalf("%s: %v. If the new behaviour is right, change the events. The output so far (-want +got):\n%s",
					file, err, gocmp.Diff(upToEventsOf(string(want), got), got))
			}
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
					t.Fatal(err)
				}
			} else if diff := gocmp.Diff(string(want), got); diff != "" {
				t.Errorf("%s differs (-want +got). -update writes it anew.\n%s", file, diff)
			}
		})
	}
}

// upToEventsOf returns the beginning of whole that has as many events as part.
func upToEventsOf(whole, part string) string {
	events := 0
	for line := range strings.Lines(part) {
		if !isOutput(line) {
			events++
		}
	}
	length := 0
	for line := range strings.Lines(whole) {
		if !isOutput(line) {
			events--
		}
		if events < 0 {
			break
		}
		length += len(line)
	}
	return whole[:length]
}

func isOutput(line string) bool { return strings.HasPrefix(line, " ") }

// transcript is the host of one Leader, which is replica 1. Replica n is on node n.
type transcript struct {
	*driver
	t     *testing.T
	text  strings.Builder
	tasks []func()
	// err is why the current event is impossible.
	err error

	clock    Now
	log      Position
	asked    []*metasrvpb.InSyncChange
	sending  map[uint64]*Follower
	requests int
	// batches has the batches in flight to each follower, oldest first.
	batches   map[uint64][]*Batch
	roundTrip time.Duration
	// shown is the last commit index in the output.
	shown uint64
}

func runTranscript(t *testing.T, text string) (string, error) {
	s := &transcript{t: t}
	for i, line := range slices.Collect(strings.Lines(text)) {
		if isOutput(line) {
			continue
		}
		s.text.WriteString(line)
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		e := &event{t: t, words: words[1:]}
		s.execute(words[0], e)
		if len(e.words) > 0 {
			t.Fatalf("%q has the unknown words %q", line, e.words)
		}
		if s.err != nil {
			return s.text.String(), fmt.Errorf("line %d: %w", i+1, s.err)
		}
		s.settle()
	}
	return s.text.String(), nil
}

func (s *transcript) execute(name string, e *event) {
	switch name {
	case "lead":
		s.lead(e)
	case "config":
		s.Configure(e.config(s.epoch), s.clock)
	case "lease":
		s.clock.Lease = Lease{Granted: true, Valid: e.has("valid"), Optional: e.has("optional"), Required: e.has("required")}
		e.has("expired")
	case "schema":
		s.SetSchema(e.number("version", 0))
	case "write":
		s.beginWrite(e)
	case "read":
		s.read(func() uint64 { return s.log.Seq }, s.report("read"))
	case "announce":
		s.await(AnnounceCommit(s.log.Seq), s.report("announcement"))
	case "reach":
		s.await(ReachFollowers(s.log.Seq), s.report("reach"))
	case "ack":
		end := e.position("log", s.log)
		s.respond(e, Response{LogEnd: s.log.Seq, Ack: &datanodepb.Ack{
			LogEpoch: end.Epoch, LogSequence: end.Seq, Incarnation: e.number("process", 1), SchemaVersion: e.number("schema", s.schemaVersion),
			AcceptsPipelining: !e.has("old-release"), StageToken: e.number("token", 0),
		}})
	case "fail":
		s.respond(e, Response{Err: errors.New("it has failed"), Disconnected: e.has("disconnected"), Epoch: e.number("epoch", 0), Contradicts: e.has("contradicts")})
	case "tick":
		s.tick(e)
	case "result":
		s.result(e)
	default:
		s.t.Fatalf("unknown event %q", name)
	}
}

func (s *transcript) lead(e *event) {
	config := e.config(2)
	origin := Origin{Verified: !e.has("restarted"), StartConfig: config}
	if stored := e.list("stored-replicas"); stored != nil {
		origin.StartConfig = &metasrvpb.RegionConfig{LeaderEpoch: config.GetLeaderEpoch(), ConfVersion: config.GetConfVersion() - 1}
		for _, id := range stored {
			origin.StartConfig.Replicas = append(origin.StartConfig.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: id})
		}
	}
	leased := !e.has("no-lease")
	s.clock = Now{time.Unix(0, 0), Lease{Granted: leased, Valid: leased, Optional: e.has("optional")}}
	s.log = e.position("log", Position{1, 5})
	s.sending, s.asked, s.requests, s.shown = map[uint64]*Follower{}, nil, 0, 0
	s.batches = map[uint64][]*Batch{}
	s.roundTrip = e.duration("round-trip")
	s.driver = newDriver(s, Start{Region: metasrv.NewRegionID(1024, 0), Replica: 1, Epoch: 2, Config: config, LogEnd: s.log, Origin: origin})
	s.Configure(config, s.clock)
}

func (s *transcript) beginWrite(e *event) {
	empty := e.has("empty")
	offers := e.has("offer")
	fails := e.has("fails")
	took := e.duration("took")
	report := s.report("write")
	s.write(func() Write {
		if offers {
			s.offer()
		}
		return s.store(empty || fails, took)
	}, func(err error) {
		if err == nil && fails {
			err = errors.New("the disk has failed")
		}
		report(err)
	})
}

func (s *transcript) offer() {
	for _, p := range s.Offer(s.log.Seq + 1) {
		s.printf("offer to %d: up to %d, with token %d", p.Route.GetReplicaId(), p.Route.GetLogSequence(), p.Route.GetStageToken())
	}
}

func (s *transcript) store(empty bool, took time.Duration) Write {
	if !empty {
		s.log = Position{s.epoch, s.log.Seq + 1}
		s.printf("store %s", format(s.log))
	}
	return Write{LogEnd: s.log.Seq, Empty: empty, Took: took}
}

// report returns a function that prints the result of the next request.
func (s *transcript) report(kind string) func(error) {
	s.requests++
	name := fmt.Sprintf("%s %d", kind, s.requests)
	return func(err error) {
		var known *metasrv.Error
		switch {
		case err == nil:
			s.printf("%s succeeds", name)
		case errors.As(err, &known):
			s.printf("%s fails with %s: %v", name, known.Reason, err)
		default:
			s.printf("%s fails: %v", name, err)
		}
	}
}

func (s *transcript) respond(e *event, r Response) {
	ids := e.list("from")
	last := e.number("batch", 0)
	for _, id := range ids {
		if last != 0 {
			s.respondToBatch(id, last, r)
			continue
		}
		f := s.sending[id]
		if f == nil {
			s.err = fmt.Errorf("no request to replica %d is under way", id)
			return
		}
		delete(s.sending, id)
		f.SetRoundTrip(s.roundTrip)
		s.receive(f, r)
		if f.err != nil && r.Err == nil {
			s.printf("the ack doesn't count: %v", f.err)
		}
	}
}

// respondToBatch ends the oldest batch to a follower that ends with the entry last.
func (s *transcript) respondToBatch(id, last uint64, r Response) {
	i := slices.IndexFunc(s.batches[id], func(b *Batch) bool { return b.Last == last })
	if i < 0 {
		s.err = fmt.Errorf("no batch up to %d is in flight to replica %d", last, id)
		return
	}
	b := s.batches[id][i]
	s.batches[id] = slices.Delete(s.batches[id], i, i+1)
	s.receiveBatch(s.Follower(id), b, r)
}

func (s *transcript) result(e *event) {
	of := e.number("of", uint64(len(s.asked)))
	result := &metasrvpb.InSyncResult{
		ReplicaId: 1, Refused: e.value("refused"),
		LeaderEpoch: e.number("epoch", s.epoch), ConfVersion: e.number("version", 0), InSyncReplicaIds: e.list("in-sync"),
		EligibleReplicaIds: e.list("eligible"),
	}
	if of == 0 || of > uint64(len(s.asked)) {
		s.err = fmt.Errorf("the leader has asked for only %d changes", len(s.asked))
		return
	}
	result.Change = s.asked[of-1]
	if config := s.ReceiveResult(result, s.clock); config != nil {
		s.printf("store version %d with the in-sync set %v", config.GetConfVersion(), inSyncSet(config))
	}
}

func (s *transcript) tick(e *event) {
	advice := &metasrvpb.HealthAdvice{ExcludedNodeIds: e.list("exclude")}
	diskFails, probeNodes := e.has("disk-fails"), e.has("probe-nodes")
	probes := int(e.number("probes", 16))
	transfers := e.list("transfer")
	for left := cmp.Or(e.duration("for"), tickInterval); left > 0; left -= tickInterval {
		s.clock.Time = s.clock.Time.Add(tickInterval)
		s.fireTimers()
		stalled := s.Tick(tickInterval, advice)
		for _, id := range transfers {
			s.Follower(id).Transfer(s.clock.Time)
		}
		s.Reconcile(s.clock, stalled && !diskFails, &Budget{Joins: 16, Probes: probes})
		s.settle()
	}
	if probeNodes {
		prober := NewNodeProber()
		prober.Collect(s.Leader)
		prober.Probe(s.Leader, s.clock.Time)
	}
}

// settle runs the tasks in the order in which they have come.
func (s *transcript) settle() {
	for s.flush(); len(s.tasks) > 0; s.flush() {
		task := s.tasks[0]
		s.tasks = s.tasks[1:]
		task()
	}
}

func (s *transcript) now() Now { return s.clock }

func (s *transcript) later(task func()) { s.tasks = append(s.tasks, task) }

func (s *transcript) send(f *Follower) {
	s.sending[f.ID()] = f
	p := f.Progress()
	parts := []string{fmt.Sprintf("send to %d: up to %d", f.ID(), p.Route.GetLogSequence())}
	if p.NeedsSchema {
		parts = append(parts, fmt.Sprintf("schema %d", p.Route.GetSchemaVersion()))
	}
	if p.Backlog != 0 {
		parts = append(parts, fmt.Sprintf("first copy up to %d", p.Backlog))
	}
	if p.Required && !p.InSync {
		parts = append(parts, "joining")
	}
	if p.Route.GetVerifiedSequence() > p.Route.GetLogSequence() {
		parts = append(parts, "verifies nothing")
	}
	for _, fork := range p.Route.GetForks() {
		parts = append(parts, "save what follows "+format(Position{fork.GetLogEpoch(), fork.GetLogSequence()}))
	}
	s.printf("%s", strings.Join(parts, ", "))
}

func (s *transcript) sendBatch(f *Follower, b *Batch) {
	s.batches[f.ID()] = append(s.batches[f.ID()], b)
	s.printf("batch to process %d of %d: after %d, up to %d", b.Progress.Route.GetFollowerIncarnation(), f.ID(), b.After, b.Last)
}

func (s *transcript) handle(out Output) {
	for _, f := range out.Aborted {
		s.printf("cancel the batches to %d", f.ID())
	}
	if out.Verified && !s.origin.Verified {
		s.printf("the log is verified")
	}
	if s.Committed() != s.shown {
		s.shown = s.Committed()
		s.printf("commit %d", s.shown)
	}
	for _, f := range out.Removed {
		s.printf("stop sending to %d", f.ID())
	}
	if c := out.Change; c != nil {
		s.asked = append(s.asked, c)
		var fork string
		if f := c.GetFork(); f != nil {
			fork = fmt.Sprintf(" and epoch %d, with a fork at %s", f.GetLeaderEpoch(), format(Position{f.GetLogEpoch(), f.GetLogSequence()}))
		}
		s.printf("change %d: ask at version %d for the in-sync set %v%s", len(s.asked), c.GetConfVersion(), c.GetInSyncReplicaIds(), fork)
	}
	if out.NewerEpoch != 0 {
		s.printf("stop leading, because of epoch %d", out.NewerEpoch)
	}
	if out.Resign != nil {
		s.printf("resign")
	}
	s.ended = s.ended || out.NewerEpoch != 0 || out.Resign != nil
}

func (s *transcript) printf(format string, args ...any) {
	fmt.Fprintf(&s.text, "    "+format+"\n", args...)
}

func format(p Position) string { return fmt.Sprintf("%d.%d", p.Epoch, p.Seq) }
