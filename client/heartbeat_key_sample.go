package client

import (
	"context"
	"errors"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxKeySampleBytes keeps long keys from making a heartbeat too large.
const maxKeySampleBytes = 256 << 10

// keySampleQueue holds the key samples of one stream until a heartbeat carries them.
type keySampleQueue struct {
	mu   sync.Mutex
	done []*metasrvpb.KeySample
}

// startKeySamples starts the samples that response asks for. They end with the stream.
func (s *heartbeatStream) startKeySamples(response *metasrvpb.HeartbeatResponse) {
	q := &s.keySamples
	for _, request := range response.GetSampleKeys() {
		s.task.sampling.Go(func() {
			sample, err := s.task.sampleKeys(s.stream.Context(), request)
			if err != nil {
				sample = &metasrvpb.KeySample{Error: strings.ToValidUTF8(err.Error(), "?")}
			}
			sample.SampleId = request.GetSampleId()
			q.mu.Lock()
			defer q.mu.Unlock()
			q.done = append(q.done, sample)
			s.task.Beat()
		})
	}
}

// sampleKeys returns a sample that can't break the stream, on which the node's leases depend.
func (t *HeartbeatTask) sampleKeys(ctx context.Context, request *metasrvpb.SampleKeys) (*metasrvpb.KeySample, error) {
	if t.cfg.SampleKeys == nil {
		return nil, errors.New("this datanode can't sample keys")
	}
	sample, err := t.cfg.SampleKeys(ctx, request)
	if err != nil {
		return nil, err
	}
	for proto.Size(sample) > maxKeySampleBytes {
		if len(sample.Stored)+len(sample.Requested) < 64 {
			return nil, errors.New("the keys are too long")
		}
		sample.Stored, sample.Requested = everyOther(sample.Stored), everyOther(sample.Requested)
	}
	_, err = proto.Marshal(sample) // fails for a string that is not UTF-8
	return sample, err
}

func everyOther(keys []*metasrvpb.RangeBound) (kept []*metasrvpb.RangeBound) {
	for i := 1; i < len(keys); i += 2 {
		kept = append(kept, keys[i])
	}
	return kept
}

// addKeySample adds one finished sample to request. Further samples get heartbeats of their own.
func (s *heartbeatStream) addKeySample(request *metasrvpb.HeartbeatRequest) {
	q := &s.keySamples
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.done) > 1 {
		request.KeySamples, q.done = q.done[:1], q.done[1:]
		s.task.Beat()
	} else {
		request.KeySamples, q.done = q.done, nil
	}
}

// startHashes executes the StartHash requests of response. Like samples, they end with the stream.
func (s *heartbeatStream) startHashes(response *metasrvpb.HeartbeatResponse) {
	if s.task.cfg.StartHash == nil {
		return
	}
	for _, request := range response.GetStartHashes() {
		s.task.sampling.Go(func() {
			seq, err := s.task.cfg.StartHash(s.stream.Context(), metasrv.RegionID(request.GetRegionId()))
			s.hashes.AddStarted(request, seq, err)
			s.task.Beat()
		})
	}
}

// addHashes adds the HashReport to request, after addReplicas.
func (s *heartbeatStream) addHashes(request *metasrvpb.HeartbeatRequest, hashes []*metasrvpb.ReplicaHash) {
	if s.deltas.sent == nil {
		hashes = nil // metasrv ignores them until the stream has listed the replicas
	}
	if s.task.cfg.StartHash != nil {
		request.Hashes = s.hashes.Next(hashes)
	}
}
