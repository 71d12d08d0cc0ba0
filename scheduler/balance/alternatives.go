package balance

// alternatives returns the alternatives to a move: other moves, and the best transfer of a leader.
// Any of them may be nil.
func (m *moveCandidate) alternatives(moves []*moveCandidate, t *leaderCandidate) (list []Alternative) {
	for _, o := range moves {
		if o != nil {
			list = append(list, o.alternative(o.gainPerPrice()/m.gainPerPrice()))
		}
	}
	if t != nil {
		list = append(list, Alternative{Op: Lead, Region: t.region, From: t.from, To: t.to, Worth: float64(t.gain / m.gain)})
	}
	return list
}

// alternatives returns the alternatives to a transfer, if there are any: the best move, or nil.
func (t *leaderCandidate) alternatives(m *moveCandidate) []Alternative {
	if m == nil {
		return nil
	}
	return []Alternative{m.alternative(m.gain / t.gain)}
}

func (m *moveCandidate) alternative(worth float32) Alternative {
	return Alternative{Op: Move, Region: m.region, From: m.from, To: m.to, Worth: float64(worth)}
}
