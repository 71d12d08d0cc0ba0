package balance

// rejectedAlternatives returns the rejected candidates, moves and t, as Alternatives to the chosen
// move m. It skips nil candidates.
func (m *moveCandidate) rejectedAlternatives(moves []*moveCandidate, t *leaderCandidate) (list []Alternative) {
	for _, o := range moves {
		if o != nil {
			list = append(list, o.toAlternative(o.gainPerPrice()/m.gainPerPrice()))
		}
	}
	if t != nil {
		list = append(list, Alternative{Op: Lead, Region: t.region, From: t.from, To: t.to, Worth: float64(t.gain / m.gain)})
	}
	return list
}

// rejectedAlternatives returns the rejected move m as the only Alternative to the chosen transfer
// t. It returns nil if m is nil.
func (t *leaderCandidate) rejectedAlternatives(m *moveCandidate) []Alternative {
	if m == nil {
		return nil
	}
	return []Alternative{m.toAlternative(m.gain / t.gain)}
}

func (m *moveCandidate) toAlternative(worth float32) Alternative {
	return Alternative{Op: Move, Region: m.region, From: m.from, To: m.to, Worth: float64(worth)}
}
