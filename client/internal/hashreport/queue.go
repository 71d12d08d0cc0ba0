// Package hashreport collects what one heartbeat stream tells metasrv about the hashes of replicas.
package hashreport

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxHashes is the number of hashes that metasrv reads from one heartbeat.
const maxHashes = 1000

// Queue is safe for concurrent use. The zero value has sent nothing.
type Queue struct {
	mu      sync.Mutex
	started []*metasrvpb.StartedHash
	// sent has the log entry of the last hash that was sent, by replica.
	sent map[uint64]uint64
}

// AddStarted queues the result of a request.
func (q *Queue) AddStarted(request *metasrvpb.StartHash, seq uint64, err error) {
	result := &metasrvpb.StartedHash{StartId: request.GetStartId()}
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		result.Error = "its storage engine offers no hash"
	case err != nil:
		result.Error = fmt.Sprintf("%.300s", strings.ToValidUTF8(err.Error(), "?"))
	default:
		result.LogSequence = seq
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.started = append(q.started, result)
}

// Next returns the report for a heartbeat: the queued results, and those hashes that are new.
func (q *Queue) Next(hashes []*metasrvpb.ReplicaHash) *metasrvpb.HashReport {
	q.mu.Lock()
	defer q.mu.Unlock()
	report := &metasrvpb.HashReport{Started: q.started}
	q.started = nil
	if q.sent == nil || len(q.sent) > 2*len(hashes) { // most of these replicas are gone
		q.sent = map[uint64]uint64{}
	}
	for _, h := range hashes {
		if q.sent[h.GetReplicaId()] != h.GetLogSequence() && len(report.Finished) < maxHashes {
			q.sent[h.GetReplicaId()] = h.GetLogSequence()
			report.Finished = append(report.Finished, h)
		}
	}
	return report
}
