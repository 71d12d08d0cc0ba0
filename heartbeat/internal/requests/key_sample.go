package requests

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// keySampleTimeout is how long a datanode may need for a sample. It may have to scan a region.
	keySampleTimeout = 10 * time.Minute
	// KeysPerSample is the maximum number of keys in a sample.
	KeysPerSample = 512
)

// KeySamples holds the requests for key samples, and their results.
type KeySamples struct {
	mu     sync.Mutex
	lastID uint64
	calls  []*keySampleCall
}

type keySampleCall struct {
	node    metasrv.NodeID
	request *metasrvpb.SampleKeys
	began   time.Time
	// sentOn is the last stream that has carried the request. A new stream gets it again.
	sentOn *nodes.Stream
	result *metasrvpb.KeySample
}

// Poll returns the result of request, or nil. It queues the request if it is new.
func (k *KeySamples) Poll(node metasrv.NodeID, request *metasrvpb.SampleKeys, now time.Time) (result *metasrvpb.KeySample, isNew bool) {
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

// TakeRequests returns the open requests that s has not carried yet.
func (k *KeySamples) TakeRequests(s *nodes.Stream) (requests []*metasrvpb.SampleKeys) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range k.calls {
		if c.node == s.ID && c.sentOn != s && c.result == nil && time.Since(c.began) < keySampleTimeout {
			c.sentOn, requests = s, append(requests, c.request)
		}
	}
	return requests
}

// Record stores the samples that were requested on s, and ignores others.
func (k *KeySamples) Record(s *nodes.Stream, samples []*metasrvpb.KeySample) {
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
		if c.result = samples[i]; max(len(c.result.Stored), len(c.result.Requested)) > KeysPerSample {
			c.result = &metasrvpb.KeySample{Error: "its sample has more keys than the limit"}
		}
	}
}

// Forget discards the samples of a region.
func (k *KeySamples) Forget(region metasrv.RegionID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls = slices.DeleteFunc(k.calls, func(c *keySampleCall) bool { return c.request.RegionId == uint64(region) })
}
