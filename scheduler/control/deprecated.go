package control

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler"
)

// Expect is the former name of FillLoadForecasts.
//
// Deprecated: Use FillLoadForecasts.
func (t *Term) Expect(loads []scheduler.NodeLoad) { t.FillLoadForecasts(loads) }

// Join is the former name of BeginRequest.
//
// Deprecated: Use BeginRequest.
func (t *Term) Join() bool { return t.BeginRequest() }

// Leave is the former name of EndRequest.
//
// Deprecated: Use EndRequest.
func (t *Term) Leave() { t.EndRequest() }

// Paused is the former name of HaltReason.
//
// Deprecated: Use HaltReason.
func (t *Term) Paused(v state.View) string { return t.HaltReason(v) }

// Halted is the former name of CurrentHalt.
//
// Deprecated: Use CurrentHalt.
func Halted(v state.View) (Halt, *storagepb.ClusterConfig, error) { return CurrentHalt(v) }

// SetStorm is the former name of RecordMassFailureHalt.
//
// Deprecated: Use RecordMassFailureHalt.
func (t *Term) SetStorm(h Halt) { t.RecordMassFailureHalt(h) }

// CheckRecorded is the former name of CheckSettingsStored.
//
// Deprecated: Use CheckSettingsStored.
func (t *Term) CheckRecorded() error { return t.CheckSettingsStored() }

// Avoid is the former name of RecordNodeFailure.
//
// Deprecated: Use RecordNodeFailure.
func (t *Term) Avoid(node metasrv.NodeID, why string, now time.Time) {
	t.RecordNodeFailure(node, why, now)
}

// MinBeats is the former name of MinHeartbeatsPerLease.
//
// Deprecated: Use MinHeartbeatsPerLease.
const MinBeats = MinHeartbeatsPerLease
