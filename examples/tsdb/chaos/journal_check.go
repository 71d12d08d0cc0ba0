package main

import (
	"cmp"
	"fmt"
	"slices"
)

// checkJournals verifies the datanodes' write journals against each other and against the elected
// leaders in e. It returns the first violation.
func checkJournals(journals [][]journalLine, e *leaderHistory) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var acks []journalLine
	for _, lines := range journals {
		stored := map[uint64]journalLine{} // by replica
		for _, l := range lines {
			if l.kind == "ack" {
				acks = append(acks, l)
			}
			// An ack line may be written late. checkAck checks its order.
			if before := stored[l.replica]; l.epoch >= before.epoch {
				stored[l.replica] = l
			} else if l.kind != "ack" {
				return fmt.Errorf("replica %d of region %d stored a write of epoch %d after one of epoch %d",
					l.replica, l.region, l.epoch, before.epoch)
			}
		}
	}
	slices.SortStableFunc(acks, func(a, b journalLine) int { return cmp.Compare(a.at.UnixNano(), b.at.UnixNano()) })
	last := map[uint64]journalLine{} // by region
	placed := map[logPosition]string{}
	places := map[string]logPosition{} // by write id; a retry after a truncation has another region
	for _, l := range acks {
		at := logPosition{l.region, l.position}
		if other, ok := placed[at]; ok && other != l.writeID {
			return fmt.Errorf("region %d acknowledged writes %s and %s for the same place %d", l.region, other, l.writeID, l.position)
		}
		if other, ok := places[l.writeID]; ok && other.region == l.region && other != at {
			return fmt.Errorf("region %d acknowledged write %s at place %d and at place %d", l.region, l.writeID, other.seq, l.position)
		}
		placed[at], places[l.writeID] = l.writeID, at
		if err := e.checkAck(l, last[l.region]); err != nil {
			return err
		}
		last[l.region] = l
	}
	return nil
}

// logPosition identifies one entry in a region's log.
type logPosition struct{ region, seq uint64 }

// checkAck verifies that the ack l came from the leader of its epoch, and that its write began
// before any write of a later epoch. before is the region's previous ack. The caller holds e.mu.
func (e *leaderHistory) checkAck(l, before journalLine) error {
	leader, ok := e.leaders[regionEpoch{l.region, l.epoch}]
	switch {
	case !ok && l.epoch > e.lastElectedEpoch(l.region):
		return nil // the watch has not seen this epoch yet
	case !ok:
		return fmt.Errorf("replica %d of region %d acknowledged in epoch %d, in which metasrv elected nobody", l.replica, l.region, l.epoch)
	case leader != l.replica:
		return fmt.Errorf("replica %d of region %d acknowledged in epoch %d, in which replica %d leads",
			l.replica, l.region, l.epoch, leader)
	case l.epoch < before.epoch:
		return fmt.Errorf("replica %d of region %d acknowledged in epoch %d at %s, replica %d had in epoch %d at %s",
			l.replica, l.region, l.epoch, l.at.Format(timeFormat), before.replica, before.epoch, before.at.Format(timeFormat))
	}
	return nil
}

const timeFormat = "15:04:05.000000"
