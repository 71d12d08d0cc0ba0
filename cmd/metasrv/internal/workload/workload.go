package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Member is a direct client connection to one cluster member.
type Member struct {
	ID   string
	Conn grpc.ClientConnInterface
	// ProcessName identifies the member's current process. The result changes with each restart.
	ProcessName func() string
}

// Config describes the workers and their operations.
type Config struct {
	Seed    uint64
	History *linear.History
	// Client is the client library, which follows the leader and retries requests.
	Client  *client.Client
	Members []Member
	// Workers is the number of concurrent KV clients. Each sleeps up to Pause between operations.
	// Timeout limits a whole operation, and AttemptTimeout a single RPC.
	Workers                 int
	Pause                   time.Duration
	Timeout, AttemptTimeout time.Duration
	// Groups lists the key prefixes to operate on. No key under them may exist at the start.
	Groups []string
	// Tables lists the table names to operate on, and TableWorkers is the number of clients that do
	// so. Both are zero without datanodes.
	Tables       []string
	TableWorkers int
	// SessionTTL is how long the cluster keeps an unused session.
	SessionTTL time.Duration
	// Incarnation returns the current registration number of the given datanode.
	Incarnation func(node uint64) uint64
}

// Run runs the workers until ctx is done, and then waits for the operations in flight.
func Run(ctx context.Context, cfg *Config) {
	var workers sync.WaitGroup
	for i := range cfg.Workers {
		w := cfg.newWorker(i)
		workers.Go(func() { w.run(ctx, w.runRandomKVOp) })
	}
	for i := range cfg.TableWorkers {
		w := cfg.newWorker(cfg.Workers + i)
		workers.Go(func() { w.run(ctx, w.runRandomTableOp) })
	}
	workers.Wait()
}

// worker is one simulated client. It runs one operation at a time.
type worker struct {
	*Config
	id     int
	random *rand.Rand
	// valueCount counts the generated values, to make each one unique.
	valueCount int
	// maxRevision is the highest revision that the worker has seen. lastSeen caches the latest
	// known values of each key group.
	maxRevision uint64
	lastSeen    map[string]linear.KVState
	// session and sequence form the request id with which the server deduplicates the worker's own
	// retries.
	session, sequence uint64
	// sessionUsedAt is a lower bound for the time of the session's last successful use.
	sessionUsedAt time.Time
	// pendingTables lists the tables that the worker has created but not committed yet.
	pendingTables []pendingTable
}

func (c *Config) newWorker(id int) *worker {
	return &worker{
		Config: c, id: id, random: rand.New(rand.NewPCG(c.Seed, uint64(id))),
		lastSeen: map[string]linear.KVState{},
	}
}

func (w *worker) run(ctx context.Context, operation func(context.Context)) {
	for ctx.Err() == nil {
		// Detach from ctx, so that stopping the workload lets the operation in flight finish.
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.Timeout)
		operation(bounded)
		cancel()
		sleep.For(ctx, time.Duration(w.random.Int64N(int64(w.Pause))))
	}
}

func (w *worker) nextValue() string {
	w.valueCount++
	return fmt.Sprintf("%d.%d", w.id, w.valueCount)
}

func (w *worker) randomMember() Member { return w.Members[w.random.IntN(len(w.Members))] }

// chance returns true with the given probability in percent.
func (w *worker) chance(percent int) bool { return w.randomPercent() < percent }

// randomPercent returns a random number below 100.
func (w *worker) randomPercent() int { return w.random.IntN(100) }

// runRandomKVOp performs a random read or write on a key group, or opens a session.
func (w *worker) runRandomKVOp(ctx context.Context) {
	group := w.Groups[w.random.IntN(len(w.Groups))]
	switch {
	case w.chance(3):
		w.openSession(ctx)
	case w.chance(45):
		w.read(ctx, group)
	default:
		w.write(ctx, w.randomWrite(group))
	}
}

func (w *worker) openSession(ctx context.Context) {
	p, began := w.History.Begin(w.id, linear.AllocIDCall{Sequence: "session"}), time.Now()
	result, err := w.Client.Cluster().OpenSession(ctx, &metasrvpb.OpenSessionRequest{})
	if err != nil {
		return
	}
	p.End(linear.AllocIDResponse{ID: result.GetSession()}, nil)
	w.session, w.sequence, w.sessionUsedAt = result.GetSession(), 0, began
}

// read reads keys of a group at a random read level.
func (w *worker) read(ctx context.Context, group string) {
	call := w.randomRead(group)
	switch {
	case w.chance(25):
		w.sendRead(ctx, call, w.Client, nil, &metasrvpb.RequestHeader{})
	case w.chance(60):
		m := w.randomMember()
		w.sendRead(ctx, call, m.Conn, m.ProcessName, &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE})
	case w.chance(50):
		m := w.randomMember()
		w.sendRead(ctx, call, m.Conn, m.ProcessName, &metasrvpb.RequestHeader{MinRevision: w.maxRevision})
	default:
		m := w.randomMember()
		w.sendRead(ctx, call, m.Conn, m.ProcessName, &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE})
	}
}

// sendRead executes the read on conn, and records it in the history if it succeeds.
func (w *worker) sendRead(ctx context.Context, call linear.KVCall, conn grpc.ClientConnInterface, processName func() string, header *metasrvpb.RequestHeader) {
	if conn != grpc.ClientConnInterface(w.Client) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.AttemptTimeout)
		defer cancel()
	}
	before := processNameOf(processName)
	p := w.History.Begin(w.id, call)
	result, revision, err := sendKVCall(ctx, conn, &call, header)
	if err != nil {
		if client.Reason(err) == metasrv.ErrInvalidArgument.Reason {
			panic(err) // the workload sends no invalid requests
		}
		return
	}
	p.End(result, func(op *linear.Op) {
		op.Revision, op.MinRevision = revision, header.GetMinRevision()
		op.Stale = header.GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE ||
			header.GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_UNSPECIFIED && header.GetMinRevision() > 0
		if before == processNameOf(processName) {
			op.Member = before
		}
	})
	w.cacheResult(&call, &result, revision)
}

func processNameOf(processName func() string) string {
	if processName == nil {
		return ""
	}
	return processName()
}

// cacheResult updates the worker's cached values and maxRevision from result.
func (w *worker) cacheResult(call *linear.KVCall, result *linear.KVResponse, revision uint64) {
	w.maxRevision = max(w.maxRevision, revision)
	w.lastSeen[call.Group] = call.UpdateCachedValues(w.lastSeen[call.Group], *result)
}

// write executes call by a randomly chosen method, and records the outcome. The methods are the
// client library, a single raw RPC, and sendWithRetries.
func (w *worker) write(ctx context.Context, call linear.KVCall) {
	var result linear.KVResponse
	var revision uint64
	p := w.History.Begin(w.id, call)
	var err error
	switch {
	case w.chance(40):
		result, revision, err = sendKVCall(ctx, w.Client, &call, &metasrvpb.RequestHeader{})
		err = classifyClientError(err)
	case w.session == 0 || w.chance(40):
		attempt, cancel := context.WithTimeout(ctx, w.AttemptTimeout)
		result, revision, err = sendKVCall(attempt, w.randomMember().Conn, &call, &metasrvpb.RequestHeader{})
		cancel()
	default:
		result, revision, err = w.sendWithRetries(ctx, &call)
	}
	switch {
	case err == nil:
		p.End(result, func(op *linear.Op) { op.Revision = revision })
		w.cacheResult(&call, &result, revision)
	case !isDefiniteFailure(err):
		p.EndWithUnknownOutcome()
	}
}

// sendWithRetries sends call to random members under one request id, until it succeeds, the session
// expires, or ctx is done.
func (w *worker) sendWithRetries(ctx context.Context, call *linear.KVCall) (linear.KVResponse, uint64, error) {
	w.sequence++
	header := &metasrvpb.RequestHeader{RequestId: &metasrvpb.RequestId{Session: w.session, Sequence: w.sequence, Acknowledged: w.sequence - 1}}
	unknown, began := false, time.Now()
	for {
		// Use a short timeout, so that retries overlap with slow earlier attempts.
		attempt, cancel := context.WithTimeout(ctx, w.AttemptTimeout)
		result, revision, err := sendKVCall(attempt, w.randomMember().Conn, call, header)
		cancel()
		switch {
		case err == nil:
			w.sessionUsedAt = began
			return result, revision, nil
		case client.Reason(err) == metasrv.ErrSessionExpired.Reason:
			w.History.Begin(w.id, linear.SessionExpiry{Session: w.session, Idle: time.Since(w.sessionUsedAt), TTL: w.SessionTTL}).End(struct{}{}, nil)
			w.session = 0
			if unknown {
				return result, 0, errOutcomeUnknown
			}
			return result, 0, err
		}
		unknown = unknown || !isDefiniteFailure(err)
		if !sleep.For(ctx, w.Pause/2) {
			if unknown {
				return result, 0, errOutcomeUnknown
			}
			return result, 0, err
		}
	}
}
