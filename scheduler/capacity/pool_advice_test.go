package capacity

import (
	"net/http"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
)

// A rule allows two of four idle datanodes.
func TestAdviceForWhatTablesRequireOfAPool(t *testing.T) {
	for want, prepare := range map[string]func(*evenCluster){
		"2 datanodes with country=de, and a table wants 3 replicas; the cluster needs 1 more with country=de": func(p *evenCluster) {
			p.CreateTable("t", 1, 1, 2, 3)
		},
		"reserved 160 % of what 2 datanodes with country=de can serve; the cluster needs 2 more with country=de": func(p *evenCluster) {
			p.reserve("3200")
		},
	} {
		withEvenCluster(t, modeAuto, 4, 400, func(_ *testing.T, p *evenCluster) {
			p.change = func(id metasrv.NodeID, r *metasrvpb.HeartbeatRequest) {
				if id <= 2 {
					r.Node.Labels = labelsOf("country=de")
				}
			}
			prepare(p)
			rule := &metasrvpb.PlacementRule{Name: "law", Require: labelsOf("country=de")}
			p.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{Rule: rule}})
			p.advanceTime(warmUp + time.Minute)
			p.wantLatest(stateRunning, want)
		})
	}
}

func TestAdviceForAnEmptyPoolEndsWithItsRule(t *testing.T) {
	withEvenCluster(t, modeAuto, 3, 400, func(_ *testing.T, p *evenCluster) {
		p.CreateTable("t", 1, 1, 2)
		rule := &metasrvpb.PlacementRule{Name: "law", Require: labelsOf("country=de")}
		p.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{Rule: rule}})
		p.advanceTime(warmUp + 2*time.Minute)
		p.wantLatest(stateRunning, `table greptime.public.t needs datanodes with country=de (rule "law"), and the cluster has 0`)
		p.wantLatest(stateRunning, "the cluster needs 2 more with country=de")
		p.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_RemoveRule{RemoveRule: rule.Name}})
		p.advanceTime(2 * time.Minute)
		p.wantLatest(stateExpired, "have changed since")
	})
}

// The platform is down while three datanodes are needed.
func TestAdviceForTooManyDatanodesExpires(t *testing.T) {
	for want, change := range map[string]func(*evenCluster){
		"exceed the maximum": func(p *evenCluster) { p.limit(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(4)}) },
		"have changed since": func(p *evenCluster) { p.edit = forecastOf(800) },
	} {
		t.Run(want, func(t *testing.T) {
			withEvenCluster(t, modeAuto, 3, 2400, func(_ *testing.T, p *evenCluster) {
				p.status = http.StatusServiceUnavailable
				p.edit = forecastOf(1400)
				p.advanceTime(warmUp + time.Minute)
				p.wantLatest(stateAdmitted, "needs 3 more")
				change(p)
				p.advanceTime(2 * time.Minute)
				p.wantLatest(stateExpired, want)
			})
		})
	}
}

func forecastOf(writes float32) func(*history.Report, time.Time) {
	return func(r *history.Report, _ time.Time) { r.Forecasts[0].Load.Write = writes }
}

// Four zones need a datanode, but the daily limit leaves room for fewer.
func TestRefusedAdviceForSomePoolsIsNotRepeated(t *testing.T) {
	withEvenCluster(t, modeAuto, 4, 3600, func(_ *testing.T, p *evenCluster) {
		p.change = func(id metasrv.NodeID, r *metasrvpb.HeartbeatRequest) {
			r.Node.Labels = labelsOf("zone=" + id.String())
		}
		p.CreateTable("t", 1, 1, 2, 3, 4)
		p.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{
			{Policy: capacityPolicy, Kind: kindAdd, State: stateDone, Datanodes: 3, EndedAtMs: time.Now().Add(-time.Hour).UnixMilli()},
		}})
		p.advanceTime(warmUp + time.Minute)
		p.reported(p.wantLatest(stateRunning, "1 more in zone"), metasrvpb.DecisionOutcome_DECISION_OUTCOME_REFUSED)
		p.advanceTime(warmUp)
		p.wantSent(kindAdd)
	})
}
