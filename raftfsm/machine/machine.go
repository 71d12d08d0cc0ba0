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

// Machine has the state and executes entries. It is not safe for concurrent use, but the views that
// it returns are.
type Machine struct {
	commands map[storagepb.CommandKind]executor
	tree     *tree.Map
	pos      Position
	// sum is the sum of the hashes of all pairs.
	sum uint64
	// results is the approximate size of all results that sessions remember, in bytes.
	results uint64
	// maxVersion is the highest command version that the machine executes.
	maxVersion uint32
	// tx is the transaction of the current command.
	tx tx
}

// executor executes the commands of one kind.
type executor struct {
	applier state.Applier
	// since is the command version that introduced the kind.
	since uint32
}

// Outcome is the effect of an entry.
type Outcome struct {
	// Results has one result for each command. Only results of commands with an id have a payload,
	// because sessions remember them.
	Results []*storagepb.Result
	// Messages has the payloads that are missing in Results. They aren't encoded, because followers
	// don't need them.
	Messages []proto.Message
	// Revisions has the changes for the feed.
	Revisions []state.Revision
	// Written lists the keys that were written. Some may be in the list twice.
	Written []string
	// changes has the changes of all revisions in one array, which is cheaper for the garbage
	// collector than one array for each command.
	changes []state.Change
}

// New returns a machine with an empty state. It panics if two appliers have the same kind of
// command, which is a programming error.
func New(appliers ...state.Applier) *Machine {
	m := &Machine{commands: make(map[storagepb.CommandKind]executor), maxVersion: EntryVersion}
	for _, a := range append([]state.Applier{m.systemApplier()}, appliers...) {
		for _, kind := range a.Kinds() {
			if _, taken := m.commands[kind]; taken {
				panic(fmt.Sprintf("two appliers for %s", kind))
			}
			m.commands[kind] = executor{applier: a, since: sinceOf(a, kind)}
		}
	}
	m.Reset(NewView(Position{}, func(func(string, []byte) bool) {}))
	return m
}

// Reset replaces the state.
func (m *Machine) Reset(v *View) {
	m.tree = v.tree.Copy()
	m.pos = v.pos
	m.sum = v.sum
	m.results = costOfAll(m)
}

// View returns the current state.
func (m *Machine) View() *View { return &View{tree: m.tree.Copy(), pos: m.pos, sum: m.sum} }

// Get returns the value of a key, which must not be modified.
func (m *Machine) Get(key string) ([]byte, bool) { return m.tree.Get(key) }

// Ascend returns the pairs with from <= key < to, sorted by key. An empty to means no upper limit.
// Apply must not run at the same time.
func (m *Machine) Ascend(from, to string) iter.Seq2[string, []byte] { return ascend(m.tree, from, to) }

// Revision returns the number of commands that have changed the state.
func (m *Machine) Revision() uint64 { return m.pos.Revision }

// ClusterVersion returns the command version that every member knows.
func (m *Machine) ClusterVersion() uint32 { return m.pos.Version }

// Position returns the position of the current state.
func (m *Machine) Position() Position { return m.pos }

// SkipTo records that the entries up to index don't affect the state.
func (m *Machine) SkipTo(index, term uint64) { m.pos.Index, m.pos.Term = index, term }

// Apply executes a log entry. index and term are the entry's own. An error means that this build
// can't execute the entry. The member must then stop, or its state would differ from the other
// members' states.
func (m *Machine) Apply(index, term uint64, data []byte) (Outcome, error) {
	entry := &storagepb.Entry{}
	err := state.Decode(data, entry)
	if tooOld := m.checkVersion(entry.Version); tooOld != nil {
		err = tooOld // a better message than unknown fields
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
	}
	dst := make([]storagepb.Result, len(entry.Commands))
	for i, c := range entry.Commands {
		result := &dst[i]
		if since := m.Since(c.Kind); since > entry.Version {
			result, err = refusal(metasrv.ErrClusterVersion.With("%s exists since version %d, so it can't be executed in an entry of version %d",
				c.Kind, since, entry.Version), m.pos.Revision)
		} else {
			result, out.Messages[i], err = m.applyCommand(term, c, result, &out)
		}
		if err != nil {
			return Outcome{}, fmt.Errorf("entry %d, command %d: %w", index, i, err)
		}
		out.Results[i] = result
	}
	m.pos.Index, m.pos.Term = index, term
	return out, nil
}

// applyCommand executes a command, at most once if it has an id. It stores the result in dst.
func (m *Machine) applyCommand(term uint64, c *storagepb.Command, dst *storagepb.Result, out *Outcome) (*storagepb.Result, proto.Message, error) {
	if c.Id != nil {
		result, err := m.executeOnce(term, c, dst, out)
		return result, nil, err
	}
	return m.execute(term, c, dst, out)
}

// execute executes a command. It returns the result without its payload, and the payload as a
// message.
func (m *Machine) execute(term uint64, c *storagepb.Command, dst *storagepb.Result, out *Outcome) (*storagepb.Result, proto.Message, error) {
	executor, known := m.commands[c.Kind]
	if !known {
		return nil, nil, fmt.Errorf("kind %s is unknown to this version of metasrv", c.Kind)
	}
	if c.PlannedTerm != 0 && c.PlannedTerm != term {
		r, err := refusal(metasrv.ErrStaleTerm.With("%s was planned in term %d, but it is now term %d", c.Kind, c.PlannedTerm, term), m.pos.Revision)
		return r, nil, err
	}
	t := &m.tx
	t.begin(m)
	message, err := executor.applier.Apply(t, c.Kind, c.Payload)
	if err != nil {
		t.rollback()
		r, err := refusal(err, m.pos.Revision)
		return r, nil, err
	}
	if changes := m.finish(t, out); len(changes) > 0 {
		m.pos.Revision++
		out.Revisions = append(out.Revisions, state.Revision{Number: m.pos.Revision, Changes: changes})
	}
	dst.Revision = m.pos.Revision
	return dst, message, nil
}

// finish adds the writes of a transaction to the hash and the outcome. It returns the changes for
// the feed. They have each key once, and not the machine's own keys.
func (m *Machine) finish(t *tx, out *Outcome) []state.Change {
	writes := mergeWrites(t.writes)
	out.reserve(writes)
	before := len(out.changes)
	for _, w := range writes {
		out.Written = append(out.Written, w.key)
		if w.existed {
			m.sum -= pairHash(w.key, w.prev)
		}
		if w.exists {
			m.sum += pairHash(w.key, w.value)
		}
		m.results += costOfEncoded(w.key, w.value) - costOfEncoded(w.key, w.prev)
		if !isSystem(w.key) && (w.existed || w.exists) {
			out.changes = append(out.changes, w.change())
		}
	}
	return slices.Clip(out.changes[before:])
}

// reserve ensures capacity for the changes of a command. If the array is full, it allocates a new
// one. append would copy the old changes, and the old array stays in memory anyway, because
// revisions use it.
func (o *Outcome) reserve(writes []write) {
	wanted := 0
	for i := range writes {
		if !isSystem(writes[i].key) {
			wanted++
		}
	}
	if size := cap(o.changes); wanted > size-len(o.changes) {
		o.changes = make([]state.Change, 0, max(size, wanted))
	}
}

// Result returns the result of command i for its proposer.
func (o *Outcome) Result(i int) (state.Result, error) {
	r, err := ResultOf(o.Results[i])
	r.Message = o.Messages[i]
	return r, err
}

// Encoded returns all results with their encoded payloads.
func (o *Outcome) Encoded() []*storagepb.Result {
	for i, message := range o.Messages {
		if message != nil {
			o.Results[i].Payload, o.Messages[i] = state.Encode(message), nil
		}
	}
	return o.Results
}

// refusal returns the result for a *metasrv.Error. It returns any other error as an error, which
// stops the member, because other members may not have the same error.
func refusal(err error, revision uint64) (*storagepb.Result, error) {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok {
		return nil, err
	}
	return &storagepb.Result{
		Revision: revision,
		Refusal:  &storagepb.Refusal{Reason: e.Reason, Message: e.Message, Field: e.Field},
	}, nil
}

// ResultOf returns the result for the proposer from a stored result.
func ResultOf(r *storagepb.Result) (state.Result, error) {
	if r.Refusal != nil {
		return state.Result{Revision: r.Revision}, metasrv.ErrorOf(r.Refusal.Reason, r.Refusal.Message, r.Refusal.Field)
	}
	return state.Result{Payload: r.Payload, Revision: r.Revision}, nil
}
