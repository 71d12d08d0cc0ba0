package replicated

import (
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxRefusals is the number of refusals that a state remembers.
const maxRefusals = 1 << 14

// refusals has the entries that are without effect in a state. They show whether the state has the
// outcomes that the region leader names.
type refusals struct {
	// seqs is in rising order. It is complete for the entries that follow entry after.
	after uint64
	seqs  []uint64
}

func (r *refusals) add(seq uint64) {
	if len(r.seqs) >= maxRefusals {
		r.after, r.seqs = max(r.after, r.seqs[0]), r.seqs[1:]
	}
	r.seqs = append(r.seqs, seq)
}

func (r *refusals) last() uint64 {
	if len(r.seqs) == 0 {
		return 0
	}
	return r.seqs[len(r.seqs)-1]
}

// outcomes returns what the state knows of the entries that follow entry after.
func (p *frozenProgress) outcomes(after uint64) *datanodepb.Outcomes {
	after = max(after, p.refusals.after)
	refused := outcomes.Within(p.refusals.seqs, after, p.applied.Seq)
	return &datanodepb.Outcomes{AfterSequence: after, LastSequence: p.applied.Seq, RefusedSequences: refused}
}
