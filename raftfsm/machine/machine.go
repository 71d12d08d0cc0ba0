package machine

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine/tree"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Machine holds the replicated state and applies log entries to it. It is not safe for concurrent
// use, but the views that it returns are.
type Machine struct {
	handlers map[storagepb.CommandKind]commandHandler
	tree     *tree.Map
	pos      Position
	// hashSum is the sum of pairHash over all key-value pairs.
	hashSum uint64
	// size is the sum of pairSize over all key-value pairs.
	size uint64
	// resultMemory is the approximate memory, in bytes, of the command results cached by all
	// sessions.
	resultMemory uint64
	// maxVersion is the highest command version that the machine executes.
	maxVersion uint32
	// tx is the transaction of the current command.
	tx tx
}

// commandHandler executes the commands of one kind.
type commandHandler struct {
	applier state.Applier
	// sinceVersion is the command version that introduced this kind of command.
	sinceVersion uint32
}

// Outcome holds the results and state changes from applying one log entry.
type Outcome struct {
	// Results holds one result per command. Payload is set only for commands with a request id,
	// whose results are encoded for deduplication. For other commands, see Messages.
	Results []*storagepb.Result
	// Messages holds the unencoded results of commands without a request id, by command index.
	// Encoding them would be wasted work on followers, which never read them.
	Messages []proto.Message
	// Revisions holds the changes to publish to the Feed.
	Revisions []state.Revision
	// Written lists the keys that were written. Some may be in the list twice.
	Written []string
	// changes is the shared backing array of Revisions[i].Changes, which saves an allocation per
	// command.
	changes []state.Change
	// raised says for each command whether it has raised the revision.
	raised []bool
}

// New returns a machine with an empty state. It panics if two appliers handle the same kind of
// command.
func New(appliers ...state.Applier) *Machine {
	m := &Machine{handlers: make(map[storagepb.CommandKind]commandHandler), maxVersion: EntryVersion}
	for _, a := range append([]state.Applier{m.systemApplier()}, appliers...) {
		for _, kind := range a.Kinds() {
			if _, taken := m.handlers[kind]; taken {
				panic(fmt.Sprintf("two appliers for %s", kind))
			}
			m.handlers[kind] = commandHandler{applier: a, sinceVersion: introducedInVersion(a, kind)}
		}
	}
	m.Reset(NewView(Position{}, func(func(string, []byte) bool) {}))
	return m
}

// Reset replaces the machine's state with v.
func (m *Machine) Reset(v *View) {
	m.tree = v.tree.Copy()
	m.pos = v.pos
	m.hashSum = v.hashSum
	m.size = v.size
	m.resultMemory = totalSessionMemory(m)
}

// View returns an immutable snapshot of the current state.
func (m *Machine) View() *View {
	return &View{tree: m.tree.Copy(), pos: m.pos, hashSum: m.hashSum, size: m.size}
}

// Get returns the value of key. The caller must not modify it.
func (m *Machine) Get(key string) ([]byte, bool) { return m.tree.Get(key) }

// Ascend returns the pairs with from <= key < to, sorted by key. If to == "", there is no upper
// limit. Apply must not run at the same time.
func (m *Machine) Ascend(from, to string) iter.Seq2[string, []byte] { return ascend(m.tree, from, to) }

// Revision returns the number of commands that have changed the state.
func (m *Machine) Revision() uint64 { return m.pos.Revision }

// ClusterVersion returns the highest command version that all members support.
func (m *Machine) ClusterVersion() uint32 { return m.pos.Version }

// Position returns the raft index, term and revision of the current state.
func (m *Machine) Position() Position { return m.pos }

// SkipTo advances the applied index and term past entries that don't affect the state.
func (m *Machine) SkipTo(index, term uint64) { m.pos.Index, m.pos.Term = index, term }

// Apply executes the encoded log entry data, which has the given index and term. An error means
// that this build can't execute the entry. The member must then stop, or its state would diverge.
func (m *Machine) Apply(index, term uint64, data []byte) (Outcome, error) {
	entry := &storagepb.Entry{}
	err := state.Decode(data, entry)
	if tooOld := m.checkVersion(entry.Version); tooOld != nil {
		err = tooOld // more helpful than an unknown-field error
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("entry %d: %w", index, err)
	}
	if entry.Version < FirstVersion {
		return Outcome{}, fmt.Errorf("entry %d has no version", index)
	}
	m.pos.Now = max(m.pos.Now, state.LeaderTime(entry.LeaderTimeMs))
	out := Outcome{
		Results:   make([]*storagepb.Result, len(entry.Commands)),
		Messages:  make([]proto.Message, len(entry.Commands)),
		Revisions: make([]state.Revision, 0, len(entry.Commands)),
		Written:   make([]string, 0, len(entry.Commands)),
		changes:   make([]state.Change, 0, len(entry.Commands)),
		raised:    make([]bool, len(entry.Commands)),
	}
	dst := make([]storagepb.Result, len(entry.Commands))
	for i, c := range entry.Commands {
		result, before := &dst[i], m.pos.Revision
		if since := m.IntroducedInVersion(c.Kind); since > entry.Version {
			result, err = errorToResult(metasrv.ErrClusterVersion.With("%s exists since version %d, so it can't be executed in an entry of version %d",
				c.Kind, since, entry.Version), m.pos.Revision)
		} else {
			result, out.Messages[i], err = m.applyCommand(term, c, result, &out)
		}
		if err != nil {
			return Outcome{}, fmt.Errorf("entry %d, command %d: %w", index, i, err)
		}
		out.Results[i], out.raised[i] = result, m.pos.Revision > before
	}
	m.pos.Index, m.pos.Term = index, term
	return out, nil
}

// applyCommand executes c, deduplicating it if it has a request id. dst is preallocated space for
// the result.
func (m *Machine) applyCommand(term uint64, c *storagepb.Command, dst *storagepb.Result, out *Outcome) (*storagepb.Result, proto.Message, error) {
	if c.Id != nil {
		result, err := m.executeOnce(term, c, dst, out)
		return result, nil, err
	}
	return m.execute(term, c, dst, out)
}

// execute runs c in a transaction. It returns the result and, separately, the result's unencoded
// payload.
func (m *Machine) execute(term uint64, c *storagepb.Command, dst *storagepb.Result, out *Outcome) (*storagepb.Result, proto.Message, error) {
	executor, known := m.handlers[c.Kind]
	if !known {
		return nil, nil, fmt.Errorf("kind %s is unknown to this version of metasrv", c.Kind)
	}
	if c.PlannedTerm != 0 && c.PlannedTerm != term {
		r, err := errorToResult(metasrv.ErrStaleTerm.With("%s was planned in term %d, but it is now term %d", c.Kind, c.PlannedTerm, term), m.pos.Revision)
		return r, nil, err
	}
	t := &m.tx
	t.begin(m)
	message, err := executor.applier.Apply(t, c.Kind, c.Payload)
	if err != nil {
		t.rollback()
		r, err := errorToResult(err, m.pos.Revision)
		return r, nil, err
	}
	if changes := m.commitTx(t, out); len(changes) > 0 {
		m.pos.Revision++
		out.Revisions = append(out.Revisions, state.Revision{Number: m.pos.Revision, Changes: changes})
	}
	dst.Revision = m.pos.Revision
	return dst, message, nil
}

// commitTx commits t: it updates the state hash and records the writes in out. It returns one
// change per written key for the Feed, excluding keys under SystemPrefix.
func (m *Machine) commitTx(t *tx, out *Outcome) []state.Change {
	writes := mergeWrites(t.writes)
	out.reserveChanges(writes)
	before := len(out.changes)
	for _, w := range writes {
		out.Written = append(out.Written, w.key)
		if w.existed {
			m.hashSum -= pairHash(w.key, w.prev)
			m.size -= pairSize(w.key, w.prev)
		}
		if w.exists {
			m.hashSum += pairHash(w.key, w.value)
			m.size += pairSize(w.key, w.value)
		}
		m.resultMemory += encodedSessionMemory(w.key, w.value) - encodedSessionMemory(w.key, w.prev)
		if !isSystemKey(w.key) && (w.existed || w.exists) {
			out.changes = append(out.changes, w.toChange())
		}
	}
	return slices.Clip(out.changes[before:])
}

// reserveChanges ensures that o.changes has capacity for the given writes. If it doesn't, o.changes
// is replaced by a new, empty slice. The old elements need no copying, because earlier revisions
// keep referencing the old array.
func (o *Outcome) reserveChanges(writes []writeRecord) {
	wanted := 0
	for i := range writes {
		if !isSystemKey(writes[i].key) {
			wanted++
		}
	}
	if size := cap(o.changes); wanted > size-len(o.changes) {
		o.changes = make([]state.Change, 0, max(size, wanted))
	}
}

// Result returns the result or error of the entry's i-th command.
func (o *Outcome) Result(i int) (state.Result, error) {
	r, err := ResultOf(o.Results[i])
	r.Message, r.RaisedRevision = o.Messages[i], i < len(o.raised) && o.raised[i]
	return r, err
}

// EncodeResults encodes o.Messages into o.Results, and returns o.Results.
func (o *Outcome) EncodeResults() []*storagepb.Result {
	for i, message := range o.Messages {
		if message != nil {
			o.Results[i].Payload, o.Messages[i] = state.Encode(message), nil
		}
	}
	return o.Results
}

// errorToResult converts a *metasrv.Error to a command result. Any other error may be
// nondeterministic, so it is returned as is and stops the member.
func errorToResult(err error, revision uint64) (*storagepb.Result, error) {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok {
		return nil, err
	}
	return &storagepb.Result{
		Revision: revision,
		Refusal:  &storagepb.Refusal{Reason: e.Reason, Message: e.Message, Field: e.Field},
	}, nil
}

// ResultOf converts the stored result r to the values that Propose returns.
func ResultOf(r *storagepb.Result) (state.Result, error) {
	if r.Refusal != nil {
		return state.Result{Revision: r.Revision}, metasrv.ErrorOf(r.Refusal.Reason, r.Refusal.Message, r.Refusal.Field)
	}
	return state.Result{Payload: r.Payload, Revision: r.Revision}, nil
}
