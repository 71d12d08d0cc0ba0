package heartbeat

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// keySampleTimeout is how long a datanode may need for a sample. It may have to scan a region.
	keySampleTimeout = 10 * time.Minute
	keysPerSample    = 512
)

// keySamples holds the requests for key samples, and their results.
type keySamples struct {
	mu     sync.Mutex
	lastID uint64
	calls  []*keySampleCall
}

type keySampleCall struct {
	node    metasrv.NodeID
	request *metasrvpb.SampleKeys
	began   time.Time
	// sentOn is the last stream that has carried the request. A new stream gets it again.
	sentOn *stream
	result *metasrvpb.KeySample
}

// SampleKeys returns a sample of the keys that a region is asked for during watch, or of its stored
// keys if watch is 0. The first call asks the node. Calls return nil until the node has responded,
// and then the same sample until ForgetKeySamples. The values in it are not validated.
func (t *Tracker) SampleKeys(node metasrv.NodeID, region metasrv.RegionID, columns []string, watch time.Duration, now time.Time) *metasrvpb.KeySample {
	request := &metasrvpb.SampleKeys{RegionId: uint64(region), Columns: columns, DurationMs: uint64(watch.Milliseconds()), Limit: keysPerSample}
	result, isNew := t.keySamples.poll(node, request, now)
	if isNew {
		t.wakeStream(node)
	}
	return result
}

// ForgetKeySamples discards the samples of a region.
func (t *Tracker) ForgetKeySamples(region metasrv.RegionID) {
	k := &t.keySamples
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls = slices.DeleteFunc(k.calls, func(c *keySampleCall) bool { return c.request.RegionId == uint64(region) })
}

func (k *keySamples) poll(node metasrv.NodeID, request *metasrvpb.SampleKeys, now time.Time) (result *metasrvpb.KeySample, isNew bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls = slices.DeleteFunc(k.calls, func(c *keySampleCall) bool { return now.Sub(c.began) > 2*keySampleTimeout })
	for _, c := range k.calls {
		if c.node == node && c.request.RegionId == request.RegionId && c.request.DurationMs == request.DurationMs && slices.Equal(c.request.Columns, request.Columns) {
			if c.result == nil && now.Sub(c.began) > keySampleTimeout {
				c.result = &metasrvpb.KeySample{Error: fmt.Sprintf("no response within %s", keySampleTimeout)}
			}
			return c.result, false
		}
	}
	k.lastID++
	request.SampleId = k.lastID
	k.calls = append(k.calls, &keySampleCall{node: node, request: request, began: now})
	return nil, true
}

// takeRequests returns the open requests that s has not carried yet.
func (k *keySamples) takeRequests(s *stream) (requests []*metasrvpb.SampleKeys) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range k.calls {
		if c.node == s.id && c.sentOn != s && c.result == nil && time.Since(c.began) < keySampleTimeout {
			c.sentOn, requests = s, append(requests, c.request)
		}
	}
	return requests
}

// record stores the samples that were requested on s, and ignores others.
func (k *keySamples) record(s *stream, samples []*metasrvpb.KeySample) {
	if len(samples) == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range k.calls {
		i := slices.IndexFunc(samples, func(k *metasrvpb.KeySample) bool { return k.GetSampleId() == c.request.SampleId })
		if i < 0 || c.sentOn != s {
			continue
		}
		if c.result = samples[i]; max(len(c.result.Stored), len(c.result.Requested)) > keysPerSample {
			c.result = &metasrvpb.KeySample{Error: "its sample has more keys than the limit"}
		}
	}
}

// pushSampleRequests returns an extra response with new requests for samples, hashes and store
// tasks, or nil.
func (s *Session) pushSampleRequests() *metasrvpb.HeartbeatResponse {
	if !s.usesRegionLeases() || s.lastBeat.sequence == 0 {
		return nil
	}
	requests := s.cfg.Tracker.keySamples.takeRequests(s.stream)
	starts := s.cfg.Tracker.hashStarts.Take(s.NodeID())
	tasks := s.cfg.Tracker.storeTasks.take(s.stream)
	if len(requests)+len(starts)+len(tasks) == 0 {
		return nil
	}
	s.stream.signal() // Push may have more to send
	resp := s.HeaderOnlyResponse()
	resp.SampleKeys, resp.StartHashes, resp.StoreTasks = requests, starts, tasks
	return resp
}
