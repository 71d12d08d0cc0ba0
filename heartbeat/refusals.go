package heartbeat

import (
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/admission"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Refusal describes a process that the metasrv leader has not accepted as a node.
type Refusal = admission.Refusal

// RecordRefusal remembers a refused process for Refusals.
func (t *Tracker) RecordRefusal(r Refusal, now time.Time) { t.refusals.Record(r, now) }

// Refusals returns up to 1,000 recently refused processes, sorted by node and address.
func (t *Tracker) Refusals(now time.Time) []Refusal { return t.refusals.Recent(now) }

// recordRegistration records the outcome err of the first heartbeat of a stream. It ignores errors
// that are not about the node, such as the loss of the leadership.
func (s *Session) recordRegistration(req *metasrvpb.HeartbeatRequest, err error) {
	t := s.cfg.Tracker
	r := Refusal{Node: metasrv.NodeID(req.GetPeer().GetId()), Addr: req.GetPeer().GetAddr()}
	isAny := func(reasons ...error) bool {
		return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
	}
	switch {
	case err == nil && s.started:
		t.refusals.Resolve(r.Node, r.Addr)
		return
	case isAny(metasrv.ErrNotReady, metasrv.ErrTooManyNodes):
		r.Waits = true
	case isAny(metasrv.ErrInvalidArgument, metasrv.ErrNodeIDTaken, metasrv.ErrNodeRemoved):
	case isAny(metasrv.ErrStaleIncarnation) && s.started: // otherwise its successor runs
	default:
		return
	}
	r.Reason = err.Error()
	r.IsDuplicate = errors.Is(err, metasrv.ErrNodeIDTaken)
	if record, err := t.records.Get(s.cfg.Viewer.View(), r.Node); err == nil && s.started {
		r.DisplacedStorage = registry.DisplacedStorage(record, &storagepb.RegisterNode{Peer: req.GetPeer(), Info: req.GetNode()}).GetUuid()
	}
	t.refusals.Record(r, time.Now())
}
