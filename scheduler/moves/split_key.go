package moves

import (
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/splitkey"
)

const (
	// manualWatchTime is how long the requests of a region are sampled while an operator waits.
	manualWatchTime = time.Second
	// splitKeyWait is shorter than a client's attempt. The next attempt finds the same samples.
	splitKeyWait = 2500 * time.Millisecond
)

// ErrSampling means that a split waits for a sample of the region's keys.
var ErrSampling = errors.New("the region leader is sampling its keys")

var errNoSample = errors.New("has no sample of its keys")

// chooseSplitKey returns the first key of the upper half of region: the key that divides the load,
// or else the bytes. For a region above the size limit, the bytes come first. It returns
// ErrNotReady while the region leader needs more time.
func (s *clusterSnapshot) chooseSplitKey(table *storagepb.TableRecord, region *storagepb.RegionRecord, columns []string) (*metasrvpb.RangeBound, error) {
	id, shape := metasrv.RegionID(region.RegionId), splitkey.Region{Schema: table.GetSchema(), Columns: columns}
	settings, err := decision.SettingsOf(s.View)
	if err != nil {
		return nil, err
	}
	isLarge := regionBytes(s.Cluster, region) > settings.SplitBytes
	for deadline := time.Now().Add(splitKeyWait); time.Now().Before(deadline) && control.Pause(s.ctx, activePollInterval); {
		at, err := s.bestKey(region, shape, isLarge)
		if errors.Is(err, ErrSampling) {
			continue
		}
		s.Tracker.ForgetKeySamples(id)
		if err != nil {
			return nil, metasrv.ErrCannotRepartition.With("no split point was found for region %s, because %s. Name one: metactl region split %s --at VALUES", id, err, id)
		}
		return at, nil
	}
	return nil, metasrv.ErrNotReady.With("node %d is still sampling the keys of region %s. Try again, or name the split point with --at", observed.LeaderNode(region), id)
}

// bestKey returns the result of the first way to divide region that finds a key.
func (s *clusterSnapshot) bestKey(region *storagepb.RegionRecord, shape splitkey.Region, isLarge bool) (*metasrvpb.RangeBound, error) {
	if isLarge {
		if at, err := s.keyByRows(region, shape, splitkey.MinShare); err == nil || errors.Is(err, ErrSampling) {
			return at, err
		}
	}
	if at, err := s.keyByLoad(region, shape, manualWatchTime); err == nil || errors.Is(err, ErrSampling) {
		return at, err
	}
	return s.keyByRows(region, shape, 0)
}

func (s *clusterSnapshot) keyByLoad(region *storagepb.RegionRecord, shape splitkey.Region, watch time.Duration) (*metasrvpb.RangeBound, error) {
	sample, err := s.sampleKeys(region, shape.Columns, watch)
	if err != nil {
		return nil, err
	}
	return shape.ByLoad(sample)
}

func (s *clusterSnapshot) keyByRows(region *storagepb.RegionRecord, shape splitkey.Region, minShare float64) (*metasrvpb.RangeBound, error) {
	sample, err := s.sampleKeys(region, shape.Columns, 0)
	if err != nil {
		return nil, err
	}
	return shape.ByRows(sample, minShare)
}

// sampleKeys returns ErrSampling until the region leader has sent the sample.
func (s *clusterSnapshot) sampleKeys(region *storagepb.RegionRecord, columns []string, watch time.Duration) (*metasrvpb.KeySample, error) {
	node := observed.LeaderNode(region)
	if node == 0 || s.Node(node).Down {
		return nil, errors.New("it has no live leader")
	}
	switch sample := s.Tracker.SampleKeys(node, metasrv.RegionID(region.RegionId), columns, watch, time.Now()); {
	case sample == nil:
		return nil, ErrSampling
	case sample.Error != "":
		return nil, fmt.Errorf("node %d %w: %.200s", node, errNoSample, sample.Error)
	default:
		return sample, nil
	}
}
