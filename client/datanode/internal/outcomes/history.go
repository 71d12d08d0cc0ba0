// Package outcomes records which entries of a log were refused, so that a replica or a replay gives
// each write the outcome that it had at first. A Journal keeps the records of a node in one file.
package outcomes

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxMessageBytes limits the messages in one result of Slice. The newest ones are kept.
const maxMessageBytes = 1 << 20

// History has the outcomes of one range of a replica's log. It is safe for concurrent use.
type History struct {
	journal *Journal
	id      sharedlog.ID

	mu sync.Mutex
	// The range has the entries that follow entry after, up to last.
	after uint64
	last  datanode.Position
	// refused and messages are in rising order. Their elements never change.
	refused  []uint64
	messages []message
	// decisions is in rising order. Its elements are never shared.
	decisions []*datanodepb.Decision
	// intent is set from SetIntent until its entries have outcomes. The message is immutable.
	intent *datanodepb.Decision
	// While unsaved is true, the file lacks the outcomes that follow entry savedThrough.
	unsaved      bool
	savedThrough uint64
}

// message is the text of a refusal. It is kept as long as the write can be retried.
type message struct {
	*datanodepb.Refusal
	recordedAt time.Time
}

// Within returns the part of seqs with after < seq <= last. seqs is in rising order.
func Within(seqs []uint64, after, last uint64) []uint64 {
	isBefore := func(seq, limit uint64) int { return cmp.Or(cmp.Compare(seq, limit), -1) }
	from, _ := slices.BinarySearchFunc(seqs, after, isBefore)
	to, _ := slices.BinarySearchFunc(seqs, last, isBefore)
	return slices.Clip(seqs[from:max(from, to)])
}

// Covers reports whether o has the outcome of entry seq.
func Covers(o *datanodepb.Outcomes, seq uint64) bool {
	return o.GetAfterSequence() < seq && seq <= o.GetLastSequence() && !InGap(o, seq)
}

// IsRefused reports whether o has entry seq as refused.
func IsRefused(o *datanodepb.Outcomes, seq uint64) bool {
	_, found := slices.BinarySearch(o.GetRefusedSequences(), seq)
	return found && Covers(o, seq)
}

// MessageOf returns the message with which entry seq was refused, if o still has it.
func MessageOf(o *datanodepb.Outcomes, seq uint64) ([]byte, bool) {
	i, found := slices.BinarySearchFunc(o.GetRefusals(), seq, func(r *datanodepb.Refusal, seq uint64) int { return cmp.Compare(r.GetSequence(), seq) })
	if !found {
		return nil, false
	}
	return o.GetRefusals()[i].GetMessage(), true
}

// FirstApplied returns the first entry that refusing has as refused and other as applied, or 0.
func FirstApplied(refusing, other *datanodepb.Outcomes) uint64 {
	last := min(refusing.GetLastSequence(), other.GetLastSequence())
	for _, seq := range Within(refusing.GetRefusedSequences(), other.GetAfterSequence(), last) {
		if Covers(other, seq) && !IsRefused(other, seq) {
			return seq
		}
	}
	return 0
}

// FirstDifference returns the first entry for which a and b have different outcomes, or 0.
func FirstDifference(a, b *datanodepb.Outcomes) uint64 {
	return firstOf(FirstApplied(a, b), FirstApplied(b, a))
}

// firstOf returns the earlier of two entries, of which 0 stands for none.
func firstOf(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// Last returns the last entry of the range.
func (h *History) Last() datanode.Position {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last
}

// Slice returns what is known of the entries that follow entry after, up to last.
func (h *History) Slice(after, last uint64) *datanodepb.Outcomes {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.slice(after, last)
}

func (h *History) slice(after, last uint64) *datanodepb.Outcomes {
	o := &datanodepb.Outcomes{AfterSequence: max(after, h.after), LastSequence: min(last, h.last.Seq)}
	o.RefusedSequences = Within(h.refused, o.AfterSequence, o.LastSequence)
	o.Decisions = appendDecisions(nil, h.decisions, o.AfterSequence, o.LastSequence)
	size := 0
	for _, m := range slices.Backward(h.messages[:h.countMessagesThrough(o.LastSequence)]) {
		if m.GetSequence() <= o.AfterSequence || size > maxMessageBytes {
			break
		}
		size += len(m.GetMessage())
		o.Refusals = append(o.Refusals, m.Refusal)
	}
	slices.Reverse(o.Refusals)
	return o
}

func (h *History) countMessagesThrough(seq uint64) int {
	count, _ := slices.BinarySearchFunc(h.messages, seq, func(m message, seq uint64) int { return cmp.Or(cmp.Compare(m.GetSequence(), seq), -1) })
	return count
}

// Put records the outcomes in o up to the entry last, in place of different ones. If o begins after
// the range, the range is forgotten. Put reports whether it has recorded a new refusal, or has
// changed an outcome.
func (h *History) Put(o *datanodepb.Outcomes, last datanode.Position) (notable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.replaceFrom(FirstDifference(o, h.slice(o.GetAfterSequence(), last.Seq)), o, last)
}

// Adopt is Put for the outcomes of a region leader. It also takes those that precede the range or
// fill a gap, the names of builds, and a gap that puts an outcome in doubt. It ends an intent.
func (h *History) Adopt(o *datanodepb.Outcomes, last datanode.Position) (notable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	cleared := h.clearIntent()
	if o.GetAfterSequence() < h.after && h.after <= last.Seq {
		return h.replaceFrom(o.GetAfterSequence()+1, o, last)
	}
	own := h.slice(o.GetAfterSequence(), last.Seq)
	return h.replaceFrom(firstOf(FirstDifference(o, own), firstWhere(own, o, isOverruled)), o, last) || cleared
}

// replaceFrom takes the outcomes in o from the entry first up to last. If first is 0, it only takes
// those that follow the range.
func (h *History) replaceFrom(first uint64, o *datanodepb.Outcomes, last datanode.Position) (notable bool) {
	if first == 0 {
		return h.extend(o, last)
	}
	later := h.slice(last.Seq, h.last.Seq)
	end := h.last
	kept := datanode.Position{Seq: first - 1}
	if kept.Seq < h.after {
		h.reset(kept)
	} else {
		h.truncate(kept)
	}
	h.extend(o, last)
	h.extend(later, end)
	return true
}

// Extend is like Put, but changes no outcome that is recorded already.
func (h *History) Extend(o *datanodepb.Outcomes, last datanode.Position) (notable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.extend(o, last)
}

func (h *History) extend(o *datanodepb.Outcomes, last datanode.Position) (notable bool) {
	if last.Seq <= h.last.Seq {
		return false
	}
	if o.GetAfterSequence() > h.last.Seq {
		h.reset(datanode.Position{Seq: min(o.GetAfterSequence(), last.Seq)})
	}
	refused := Within(o.GetRefusedSequences(), h.last.Seq, last.Seq)
	h.refused = append(h.refused, refused...)
	for _, r := range o.GetRefusals() {
		if h.last.Seq < r.GetSequence() && r.GetSequence() <= last.Seq {
			h.messages = append(h.messages, message{r, time.Now()})
		}
	}
	h.decisions = appendDecisions(h.decisions, o.GetDecisions(), h.last.Seq, last.Seq)
	h.markUnsaved(h.last.Seq)
	h.last = last
	if h.intent.GetLastSequence() <= last.Seq {
		h.intent = nil
	}
	return len(refused) > 0
}

// truncate forgets the outcomes that follow the entry end.
func (h *History) truncate(end datanode.Position) {
	h.refused = Within(h.refused, 0, end.Seq)
	h.messages = slices.Clip(h.messages[:h.countMessagesThrough(end.Seq)])
	h.decisions = appendDecisions(nil, h.decisions, 0, end.Seq)
	h.last = end
	h.markUnsaved(end.Seq)
}

// Reset forgets all outcomes.
func (h *History) Reset() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reset(datanode.Position{})
}

// reset makes the range an empty one at the entry start.
func (h *History) reset(start datanode.Position) {
	h.after = start.Seq
	h.last = start
	h.refused = nil
	h.messages = nil
	h.decisions = nil
	h.intent = nil
	h.markUnsaved(0)
}

func (h *History) markUnsaved(after uint64) {
	if h.unsaved {
		h.savedThrough = min(h.savedThrough, after)
		return
	}
	h.unsaved = true
	h.savedThrough = after
	h.journal.noteUnsaved(h)
}

// Trim frees the messages that no retry needs any more, and the outcomes up to entry seq. It keeps
// the last minRefusals refusals, for followers that have stored entries but not applied them.
func (h *History) Trim(seq uint64, minRefusals int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if count := min(len(Within(h.refused, 0, seq)), len(h.refused)-minRefusals); count > 0 {
		h.after = max(h.after, h.refused[count-1])
		h.refused = slices.Clone(h.refused[count:])
	}
	for len(h.decisions) > minDecisions && h.decisions[0].GetLastSequence() <= seq {
		h.after = max(h.after, h.decisions[0].GetLastSequence())
		h.decisions = slices.Delete(h.decisions, 0, 1)
	}
	expired := 0
	for expired < len(h.messages) && time.Since(h.messages[expired].recordedAt) > writeids.Lifetime {
		expired++
	}
	if expired > 0 {
		h.messages = slices.Clone(h.messages[expired:])
	}
}

// takeRecord returns the record for the file, with all outcomes or only the unsaved ones.
func (h *History) takeRecord(all bool) *datanodepb.OutcomeRecord {
	h.mu.Lock()
	defer h.mu.Unlock()
	after := h.savedThrough
	if all {
		after = 0
	}
	h.unsaved = false
	return &datanodepb.OutcomeRecord{
		RegionId: uint64(h.id.Region), ReplicaId: uint64(h.id.Replica), Outcomes: h.slice(after, h.last.Seq), LastEpoch: h.last.Epoch,
		ReplacesAll: after <= h.after, Intent: h.intent,
	}
}

// load applies a record of the file.
func (h *History) load(record *datanodepb.OutcomeRecord) {
	o := record.GetOutcomes()
	start := datanode.Position{Epoch: record.GetLastEpoch(), Seq: o.GetAfterSequence()}
	if record.GetReplacesAll() || start.Seq > h.last.Seq {
		h.reset(start)
	} else if start.Seq < h.last.Seq {
		h.truncate(start)
	}
	h.extend(o, datanode.Position{Epoch: record.GetLastEpoch(), Seq: o.GetLastSequence()})
	h.intent = record.GetIntent()
}
